package verbs

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/ublk"
)

// This file says who uses the volumes of a resource.

// holderTimeout is how long the search for the users of a block device may take. It looks at the
// files of all processes, and one of those may hang.
const holderTimeout = 3 * time.Second

func holderNotes(r *control.Resource) (notes []string) {
	service, status, _ := servicefile.Load(r.Name) // The findings report a file that cannot be read.
	if status == nil || status.Phase != servicefile.Running || r.Info.Role != genl.RolePrimary {
		service = nil // Whoever holds up a start or a stop is worth a search.
	}
	for i := range r.Devices {
		d := &r.Devices[i]
		if !d.Info.IsOpen {
			continue
		}
		who := cmp.Or(serviceAsUser(service, d.Volume), d.Facts.Clients)
		if who == "" && d.Stats.Socket == "" {
			who = blockDeviceUsers(d.Minor)
		}
		notes = append(notes, fmt.Sprintf("%s/%d is in use by %s.", r.Name, d.Volume, cmp.Or(who, "a program that cannot be named from here")))
	}
	return notes
}

// serviceAsUser returns "" unless a service mounts the volume. s may be nil.
func serviceAsUser(s *servicefile.Service, volume uint32) string {
	if s == nil {
		return ""
	}
	i := slices.IndexFunc(s.Mounts, func(m servicefile.Mount) bool { return m.Volume == volume })
	if i < 0 {
		return ""
	}
	text := "the service, which has it mounted on " + s.Mounts[i].Dir
	if len(s.Units) > 0 {
		text += " for " + prose.List(s.Units, "and")
	}
	return text
}

func blockDeviceUsers(minor uint32) string {
	found := make(chan string, 1)
	go func() {
		path, _ := filepath.EvalSymlinks(fmt.Sprintf("/dev/drbd%d", minor))
		holders, _ := ublk.Holders(path) // Without an answer the note says that nobody can be named.
		found <- describeHolders("/proc", holders)
	}()
	select {
	case names := <-found:
		return names
	case <-time.After(holderTimeout):
		return ""
	}
}

// describeHolders names a mount by its folder, and by the programs that have files there. Every sandboxed program has a
// copy of the mount and is no user for that, so such copies are named only when nothing else is left.
func describeHolders(proc string, holders []ublk.Holder) string {
	var names, copies []string
	ours, _ := os.Readlink(proc + "/self/ns/mnt")
	for _, h := range holders {
		theirs, _ := os.Readlink(fmt.Sprintf("%s/%d/ns/mnt", proc, h.PID))
		switch process := fmt.Sprintf("%s (pid %d, %s)", h.Comm, h.PID, h.How); {
		case h.Mount != "" && theirs == ours:
			names = append(names, "the mount on "+h.Mount+programsIn(proc, h.Mount))
		case h.Mount != "":
			copies = append(copies, process)
		case h.Comm != "urbd":
			names = append(names, process)
		}
	}
	if len(names) == 0 {
		names = copies
	}
	return strings.Join(names, ", ")
}

// programsIn names the first process of each program that has a file or its working directory below a folder.
func programsIn(proc, dir string) string {
	const most = 8
	var names, programs []string
	all, _ := filepath.Glob(proc + "/[0-9]*") // The pattern is valid.
	for _, process := range all {
		links, _ := filepath.Glob(process + "/fd/*")
		isBelow := func(link string) bool {
			to, _ := os.Readlink(link)
			return to == dir || strings.HasPrefix(to, dir+"/")
		}
		comm, _ := os.ReadFile(process + "/comm")
		name, pid := strings.TrimSpace(string(comm)), filepath.Base(process)
		if len(names) < most && pid != fmt.Sprint(os.Getpid()) && !slices.Contains(programs, name) && slices.ContainsFunc(append(links, process+"/cwd", process+"/exe"), isBelow) {
			programs, names = append(programs, name), append(names, fmt.Sprintf("%s (pid %s)", name, pid))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ", with " + prose.List(names, "and")
}
