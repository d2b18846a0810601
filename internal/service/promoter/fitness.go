package promoter

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/floating"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file checks whether a node could run a service. "urbdadm service" and "urbdadm move" run the checks before they
// act, and each promoter repeats them after each change on its node. So a check that reads a file must add it to
// Fitness.files, and a check whose result can change without any event must go through Fitness.poll.

// Fitness is the result of CheckNode.
type Fitness struct {
	Refusals []string // The failed checks, each with advice.
	// BlocksStart is true if a start would certainly fail or do harm. Otherwise the promoter tries despite Refusals,
	// because a service that might run is better than none.
	BlocksStart bool
	Remarks     []string // Lines for the plan of "urbdadm service".

	files      []string    // The result depends on these, as changes.Listener.Follow takes them.
	hasChanged func() bool // Repeats the checks that have no event. It is nil if there are none.
}

// poll runs a check whose answer can change without an event, and keeps it for hasChanged.
func (f *Fitness) poll(check func(*Fitness)) {
	var first Fitness
	check(&first)
	f.Refusals, f.Remarks = append(f.Refusals, first.Refusals...), append(f.Remarks, first.Remarks...)
	f.BlocksStart = f.BlocksStart || first.BlocksStart
	others := f.hasChanged
	f.hasChanged = func() bool {
		var again Fitness
		check(&again)
		return !slices.Equal(again.Refusals, first.Refusals) || others != nil && others()
	}
}

// lacks is isMissing for a file on which the result depends.
func (f *Fitness) lacks(path string) bool {
	f.files = append(f.files, path)
	return isMissing(path)
}

func (f *Fitness) refuse(format string, args ...any) {
	f.Refusals = append(f.Refusals, fmt.Sprintf(format, args...))
}

func (f *Fitness) blockStart(format string, args ...any) {
	f.refuse(format, args...)
	f.BlocksStart = true
}

func (f *Fitness) remark(format string, args ...any) {
	f.Remarks = append(f.Remarks, fmt.Sprintf(format, args...))
}

// CheckNode checks whether this node could run a service. hasService is true if the service is on this node now, so
// that its mounts are not foreign. An error means that systemd has not answered.
func CheckNode(ctx context.Context, r *control.Resource, s *servicefile.Service, hasService bool) (f Fitness, _ error) {
	own, err := systemd.States(ctx, Unit(r.Name))
	if err != nil {
		return f, err
	}
	if own[0].LoadState != "loaded" {
		f.refuse("the unit urbd-promoter@.service is %s. Install this release of urbd, and run 'systemctl daemon-reload'", own[0].LoadState)
	}
	if !IsCandidate(r, s) {
		f.remark("It has no disk, and does not run the service.")
		return f, nil
	}
	f.checkOtherServices(r.Name, s)
	for _, m := range s.Mounts {
		if err := f.checkMount(ctx, r, m, hasService); err != nil {
			return f, err
		}
	}
	for _, a := range s.Addresses {
		if found, err := floating.Find(a.Prefix, a.Interface); err != nil {
			f.blockStart("%v", err)
		} else {
			f.remark("%v goes on the interface %s.", a.Prefix, found.Interface())
		}
	}
	for _, name := range s.Units {
		if err := f.checkUnit(ctx, s, name); err != nil {
			return f, err
		}
	}
	return f, nil
}

func (f *Fitness) checkOtherServices(name string, want *servicefile.Service) {
	f.files = append(f.files, servicefile.Dir+"/*")
	for _, other := range servicefile.Resources() {
		f.files = append(f.files, withTarget(servicefile.Path(other))...)
		theirs, _ := servicefile.Read(other)
		if other == name || theirs == nil {
			continue
		}
		taken := partNames(theirs)
		for _, part := range partNames(want) {
			if slices.Contains(taken, part) {
				f.blockStart("%s belongs to the service of %s. Choose another one, or give one resource several volumes", part, other)
			}
		}
	}
}

func partNames(s *servicefile.Service) []string {
	names := slices.Clone(s.Units)
	for _, m := range s.Mounts {
		names = append(names, m.Dir)
	}
	for _, a := range s.Addresses {
		names = append(names, a.Prefix.Addr().String())
	}
	return names
}

func (f *Fitness) checkMount(ctx context.Context, r *control.Resource, m servicefile.Mount, hasService bool) error {
	d := r.Device(m.Volume)
	if d == nil {
		f.blockStart("%s has no volume %d for %s. Name a volume that it has, as in --mount %d:%[3]s", r.Name, m.Volume, m.Dir, r.Devices[0].Volume)
		return nil
	}
	if d.Stats.Socket != "" && f.lacks(Device(d)) {
		f.refuse("volume %d is an NBD socket, and --mount needs a block device. Use a kernel with ublk: 'urbdadm doctor' says more", m.Volume)
	}
	if m.KeyFile != "" {
		f.poll(func(f *Fitness) { f.checkKey(ctx, r.Name, m, d) }) // A peer may change the keys on the disk.
	}
	unit, err := systemd.Properties(ctx, MountUnit(m.Dir))
	if err != nil {
		return err
	}
	file, _ := unit["FragmentPath"].(string)
	isMounted := unit["ActiveState"] == "active"
	f.files = append(f.files, withTarget(fstab)...)
	switch {
	case file != "" && !OwnsFile(r.Name, file):
		f.blockStart("%s is mounted by /etc/fstab or by a unit of its own (%s). Remove that entry, and run 'systemctl daemon-reload'", m.Dir, file)
	case isMounted && (file == "" || !hasService):
		f.blockStart("something is mounted on %s. Run 'umount %[1]s' there", m.Dir)
	case isInFstab(m.Dir): // The service's own mount unit hides such an entry from systemd.
		f.refuse("%s is in /etc/fstab. Remove that entry, and run 'systemctl daemon-reload'", m.Dir)
	}
	if isMounted { // Reading the folder would access the volume, and could hang or keep it busy.
		return nil
	}
	f.files = append(f.files, m.Dir)
	if real, err := resolve(m.Dir); err != nil {
		f.blockStart("%v. Choose another folder", err)
	} else if real != m.Dir {
		f.blockStart("%s has a symbolic link in it, which systemd does not mount on. Give %s instead", m.Dir, real)
	} else if isUsed, err := hasEntries(m.Dir); errors.Is(err, unix.ENOTDIR) {
		f.blockStart("%s is no folder. Remove it, or choose another one", m.Dir)
	} else if isUsed {
		f.remark("Warning: %s is not empty. The volume will hide those files, and they are not copied to it.", m.Dir)
	}
	return nil
}

// resolve follows the symbolic links in the path of a folder that need not exist yet.
func resolve(dir string) (string, error) {
	real, err := filepath.EvalSymlinks(dir)
	if errors.Is(err, fs.ErrNotExist) {
		real, err = resolve(filepath.Dir(dir))
		real = filepath.Join(real, filepath.Base(dir))
	}
	return real, err
}

// hasEntries reads only the first name, because the folder may hold a large old copy of the data.
func hasEntries(dir string) (bool, error) {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	names, _ := f.Readdirnames(1) // The end of the folder is an error too.
	return len(names) > 0, nil
}

const fstab = "/etc/fstab"

func isInFstab(dir string) bool {
	text, _ := os.ReadFile(fstab) // Without the file there is no entry.
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > 1 && !strings.HasPrefix(fields[0], "#") && filepath.Clean(strings.ReplaceAll(fields[1], `\040`, " ")) == dir {
			return true
		}
	}
	return false
}

func (f *Fitness) checkUnit(ctx context.Context, s *servicefile.Service, name string) error {
	const install = "Install it on each node that may run the service"
	unit, err := systemd.Properties(ctx, name)
	if err != nil {
		return err
	}
	if unit["LoadState"] != "loaded" {
		f.blockStart("the unit %s is %s. %s", name, unit["LoadState"], install)
		return nil
	}
	if file, _ := unit["FragmentPath"].(string); file != "" && f.lacks(file) { // systemd notices that at its next reload.
		f.refuse("the file %s of the unit %s is gone. %s", file, name, install)
	}
	var needed []string
	for _, key := range []string{"Requires", "Requisite", "BindsTo"} {
		names, _ := unit[key].([]string)
		needed = append(needed, names...)
	}
	if file, _ := unit["FragmentPath"].(string); strings.HasSuffix(name, ".target") && strings.HasPrefix(file, "/etc/") {
		// A target is active even if the units that it wants are missing, so those are checked here. A package's
		// target, outside /etc, may want optional units.
		wanted, _ := unit["Wants"].([]string)
		needed = append(needed, slices.DeleteFunc(wanted, func(u string) bool { return !strings.HasSuffix(u, ".service") })...)
	}
	states, err := systemd.States(ctx, needed...)
	for _, u := range states {
		// A mount that is not found may be one of the service, whose unit is not written yet.
		if u.LoadState != "loaded" && HasEnded(u) && !strings.HasSuffix(u.Name, ".mount") {
			f.refuse("%s needs the unit %s, which is %s. %s", name, u.Name, u.LoadState, install)
		}
	}
	if unit["RootDirectory"] == "" && unit["RootImage"] == "" {
		f.checkProgram(ctx, s, name, unit)
	}
	return err
}

// checkProgram checks that a unit's programs and user exist. A unit file in /etc outlives the removal of its package.
func (f *Fitness) checkProgram(ctx context.Context, s *servicefile.Service, name string, unit map[string]any) {
	commands, _ := unit["ExecStart"].([][]any)
	binds, _ := unit["BindPaths"].([][]any)
	readOnlyBinds, _ := unit["BindReadOnlyPaths"].([][]any)
	for _, c := range commands {
		path, _ := c[0].(string)
		mayFail, _ := c[2].(bool)
		if !mayFail && len(binds)+len(readOnlyBinds) == 0 && isOfAPackage(path, s) && f.lacks(path) {
			f.refuse("the program %s of %s is missing. Install it on each node that may run the service", path, name)
		}
	}
	if account, _ := unit["User"].(string); account != "" && unit["DynamicUser"] != true {
		f.checkUser(ctx, account, name)
	}
}

// isOfAPackage reports whether a program is installed on the node itself, and so must exist even while the volumes are
// not mounted.
func isOfAPackage(path string, s *servicefile.Service) bool {
	isBelow := func(dir string) bool { return strings.HasPrefix(path, dir+"/") }
	return slices.ContainsFunc([]string{"/usr", "/bin", "/sbin", "/lib", "/opt"}, isBelow) &&
		!slices.ContainsFunc(s.Mounts, func(m servicefile.Mount) bool { return isBelow(m.Dir) })
}

// isMissing does not follow a link, which may lead to the volume.
func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func (f *Fitness) checkUser(ctx context.Context, account, unit string) {
	if _, err := strconv.Atoi(account); err == nil {
		return
	}
	f.files = append(f.files, withTarget("/etc/passwd")...)
	if _, err := user.Lookup(account); err == nil {
		return
	}
	f.poll(func(f *Fitness) {
		const notFound = 2 // Package user reads only /etc/passwd, and getent also asks a directory.
		failed, ok := errors.AsType[*exec.ExitError](exec.CommandContext(ctx, "getent", "passwd", "--", account).Run())
		if ok && failed.ExitCode() == notFound {
			f.refuse("the user %s of %s does not exist. Add it, with the same id as on the other nodes", account, unit)
		}
	})
}
