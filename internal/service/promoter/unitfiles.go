package promoter

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// unitDir is where the administrator's own units are. Only tests change it.
var unitDir = "/etc/systemd/system"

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

func permitPath(resource string) string { return servicefile.RunPath(resource, "permit") }

// IsHere reports whether the promoter has begun to start the service on this node, and has not stopped it since.
func IsHere(resource string) bool {
	_, err := os.Stat(permitPath(resource))
	return err == nil
}

// volumeLink is the name under which a volume is mounted. It is not below /dev, because systemd would then wait for udev
// at each fail-over.
func volumeLink(resource string, volume uint32) string {
	return servicefile.RunPath(resource, fmt.Sprint("volume", volume))
}

// heading begins each file that is written for a resource, and tells it from the administrator's files.
func heading(resource string) string {
	return "# Written by 'urbdadm service " + resource + "', which also changes and removes it.\n"
}

func dropInName(resource string) string { return "urbd-service-" + resource + ".conf" }

// unitFiles returns the texts of systemd's files for a service, by their paths.
func unitFiles(resource string, s *servicefile.Service) map[string]string {
	files := map[string]string{}
	literal := strings.NewReplacer("%", "%%").Replace
	// A shutdown stops what comes after the promoter first, so the promoter is left to give the role up.
	common := heading(resource) + "[Unit]\nConditionPathExists=" + permitPath(resource) + "\nAfter=" + Unit(resource) + "\n"
	for _, m := range s.Mounts {
		files[filepath.Join(unitDir, MountUnit(m.Dir))] = common + fmt.Sprintf(
			"Description=Volume %d of %s\nDefaultDependencies=no\nConflicts=umount.target\nBefore=umount.target\n"+
				"[Mount]\nWhat=%s\nWhere=%s\nOptions=%s\n", m.Volume, resource, volumeLink(resource, m.Volume), literal(m.Dir), m.Options)
	}
	earlier := mountUnits(s)
	for _, name := range s.Units {
		text := common
		for _, other := range earlier {
			text += "After=" + other + "\n"
		}
		files[filepath.Join(unitDir, name+".d", dropInName(resource))] = text
		earlier = append(earlier, name)
	}
	return files
}

// OwnsFile reports whether a file of systemd was written for a resource.
func OwnsFile(resource, path string) bool {
	text, _ := os.ReadFile(path)
	return strings.HasPrefix(string(text), heading(resource))
}

// HasUnitFiles reports whether this node has systemd's files for a service.
func HasUnitFiles(resource string, s *servicefile.Service) bool {
	for path, want := range unitFiles(resource, s) {
		if text, _ := os.ReadFile(path); string(text) != want {
			return false
		}
	}
	return true
}

// WriteUnitFiles makes systemd's files of a resource those of a service. With nil it removes them all.
func WriteUnitFiles(resource string, s *servicefile.Service) error {
	var wanted map[string]string
	if s != nil {
		wanted = unitFiles(resource, s)
	}
	entries, err := os.ReadDir(unitDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(unitDir, e.Name())
		if e.IsDir() {
			path = filepath.Join(path, dropInName(resource))
		}
		if wanted[path] != "" || !OwnsFile(resource, path) {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
		if e.IsDir() {
			_ = os.Remove(filepath.Dir(path)) // The folder stays if it has other files.
		}
	}
	for path, text := range wanted {
		if err := atomicfile.Publish(path, []byte(text)); err != nil {
			return err
		}
	}
	return nil
}
