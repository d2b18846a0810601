package promoter

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/service/promoter/members"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file generates systemd's files for a service: a mount unit for each volume, and a drop-in for each member, which
// is any unit that belongs to the service. Each file has a condition that lets its unit start only while the permit
// file exists, which is on the node that runs the service.

// unitFile reads the files of systemd. It refuses one that is no regular file, or that has more than 1 MiB.
var unitFile stored.Kind

// unitDir is where the administrator's own units are. Only tests change it.
var unitDir = folders.Units

// Unit returns the name of the unit that runs the promoter of a resource.
func Unit(resource string) string { return "urbd-promoter@" + resource + ".service" }

// MountUnit returns the name that systemd has for the mount on a folder.
func MountUnit(dir string) string { return unit.UnitNamePathEscape(dir) + ".mount" }

func mountUnits(s *servicefile.Service) (names []string) {
	for _, m := range s.Mounts {
		names = append(names, MountUnit(m.Dir))
	}
	return names
}

// volumeLink is the name under which a volume is mounted. It is not below /dev, because systemd would then wait for
// udev at each failover.
func volumeLink(resource string, volume uint32) string {
	return servicefile.RunPath(resource, fmt.Sprint("volume", volume))
}

// heading begins each file that is written for a resource, and tells it from the administrator's files.
func heading(resource string) string {
	return "# Written by 'urbdadm service " + resource + "', which also changes and removes it.\n"
}

func dropInName(resource string) string { return statefile.DropIn.In("", resource) }

var dropInPattern = pattern.Lazy(`^urbd-service-(.+)\.conf$`)

// unitFiles returns the texts of systemd's files for a service and some members, by their paths. s may be nil. The
// texts must not change, because the promoter of the previous release runs a service only if the files of its mounts
// and named units are exactly these.
func unitFiles(resource string, s *servicefile.Service, found []members.Member) map[string]string {
	if s == nil {
		return nil
	}
	files := map[string]string{}
	literal := strings.NewReplacer("%", "%%").Replace
	fence := heading(resource) + "[Unit]\nConditionPathExists=" + permitPath(resource) + "\n"
	dropIn := func(name string) string { return statefile.DropIn.Path(unitDir, name, resource) }
	// A shutdown stops the units that are ordered after the promoter first, so the promoter is still there to demote.
	common := fence + "After=" + Unit(resource) + "\n"
	for _, m := range s.Mounts {
		files[statefile.Mount.Path(unitDir, unit.UnitNamePathEscape(m.Dir))] = common + fmt.Sprintf(
			"Description=Volume %d of %s\nDefaultDependencies=no\nConflicts=umount.target\nBefore=umount.target\n"+
				"[Mount]\nWhat=%s\nWhere=%s\nOptions=%s\n", m.Volume, resource, volumeLink(resource, m.Volume), literal(m.Dir), m.Options)
	}
	earlier := mountUnits(s)
	for _, name := range s.Units {
		text := common
		for _, other := range earlier {
			text += "After=" + other + "\n"
		}
		files[dropIn(name)] = text
		earlier = append(earlier, name)
	}
	for _, m := range found {
		switch {
		case m.IsNamed: // Under an alias, perhaps.
			files[dropIn(m.Name)] = files[dropIn(s.Units[m.Root])]
		case filepath.Ext(m.Name) != ".service": // A boot starts sockets before any service, so an ordering would be a cycle.
			files[dropIn(m.Name)] = fence
		default:
			files[dropIn(m.Name)] = fence + "After=" + strings.Join(append(mountUnits(s), Unit(resource)), " ") + "\n"
		}
	}
	return files
}

// OwnsFile reports whether a file of systemd was written for a resource.
func OwnsFile(resource, path string) bool {
	text, _ := unitFile.ReadBytes(path)
	return strings.HasPrefix(string(text), heading(resource))
}

// HasUnitFiles reports whether this node has systemd's files for the mounts and the named units of a service.
func HasUnitFiles(resource string, s *servicefile.Service) bool {
	return hasFiles(unitFiles(resource, s, nil))
}

func hasFiles(wanted map[string]string) bool {
	for path, want := range wanted {
		if text, _ := unitFile.ReadBytes(path); string(text) != want {
			return false
		}
	}
	return true
}

// ownFiles returns the paths of systemd's files that were written for a resource.
func ownFiles(resource string) (paths []string) {
	entries, _ := os.ReadDir(unitDir) // Without the folder there are none.
	for _, e := range entries {
		path := filepath.Join(unitDir, e.Name())
		if e.IsDir() {
			path = filepath.Join(path, dropInName(resource))
		}
		if (e.IsDir() || filepath.Ext(path) == ".mount") && OwnsFile(resource, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// fencedUnits returns the units that have a drop-in of a resource.
func fencedUnits(resource string) (names []string) {
	for _, path := range ownFiles(resource) {
		if dir := filepath.Dir(path); dir != unitDir {
			names = append(names, strings.TrimSuffix(filepath.Base(dir), ".d"))
		}
	}
	return names
}

// writeUnitFiles makes the wanted files the only ones of a resource.
func writeUnitFiles(resource string, wanted map[string]string) error {
	for _, path := range ownFiles(resource) {
		if wanted[path] != "" {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
		if dir := filepath.Dir(path); dir != unitDir {
			_ = os.Remove(dir) // The folder stays if it has other files.
		}
	}
	for path, text := range wanted {
		if err := atomicfile.Publish(path, []byte(text)); err != nil {
			return err
		}
	}
	return nil
}
