package servicefile

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/pattern"
)

// A Service is what runs on the Primary of a resource. Its parts start in the order of the fields, and stop in reverse.
type Service struct {
	Mode      Mode      `json:"mode"`
	Mounts    []Mount   `json:"mounts,omitempty"`
	Addresses []Address `json:"addresses,omitempty"`
	Units     []string  `json:"units,omitempty"` // Their full names, such as nginx.service.

	CheckCommand string `json:"check,omitempty"` // A line for the shell that succeeds while the service works.

	OnDiskless    bool `json:"on-diskless,omitempty"`     // Nodes that are meant to have no disk may run it too.
	StopSeconds   int  `json:"stop-timeout,omitempty"`    // A stop that takes longer counts as hung. 0 stands for DefaultStopTimeout.
	RebootIfStuck bool `json:"reboot-if-stuck,omitempty"` // A node on which the stop hangs is reset.
}

// Mode is what the administrator wants of a service.
type Mode string

// The modes.
const (
	Run     Mode = "run"     // It runs on one node, and moves when that node fails.
	Paused  Mode = "paused"  // It stays as it is, whatever happens.
	Stopped Mode = "stopped" // It runs nowhere.
)

// A Mount is the file system on one volume.
type Mount struct {
	Volume  uint32 `json:"volume"`
	Dir     string `json:"dir"`
	Options string `json:"options,omitempty"`
	KeyFile string `json:"key-file,omitempty"` // If it is set, the volume has LUKS, and the file system is in that.
}

// An Address is an IP address that moves with the service.
type Address struct {
	Prefix netip.Prefix `json:"address"`
	// Interface is empty if each node takes the interface that has another address in the same network.
	Interface string `json:"interface,omitempty"`
}

func (a Address) String() string {
	return strings.TrimSuffix(a.Prefix.String()+"@"+a.Interface, "@")
}

// DefaultStopTimeout is longer than the 90 seconds after which systemd kills a unit that does not stop.
const DefaultStopTimeout = 2 * time.Minute

// MaxParts limits the mounts, the addresses and the units, each.
const MaxParts = 64

// StopTimeout returns after how long a stop counts as hanging.
func (s *Service) StopTimeout() time.Duration {
	return cmp.Or(time.Duration(s.StopSeconds)*time.Second, DefaultStopTimeout)
}

// HasSameParts reports whether a service that runs as s can go on as other without a restart.
func (s *Service) HasSameParts(other *Service) bool {
	return slices.Equal(s.Mounts, other.Mounts) && slices.Equal(s.Addresses, other.Addresses) && slices.Equal(s.Units, other.Units)
}

// Equal reports whether the two are the same in everything. Either may be nil.
func (s *Service) Equal(other *Service) bool { return reflect.DeepEqual(s, other) }

// InMode returns a copy with another mode.
func (s Service) InMode(m Mode) *Service {
	s.Mode = m
	return &s
}

var (
	unitName      = pattern.Lazy(`^[A-Za-z0-9_][A-Za-z0-9:_.\\-]*(@[A-Za-z0-9:_.\\-]+)?\.(service|target|socket|timer|path)$`)
	interfaceName = pattern.Lazy(`^[!-.0-9;-~]{1,15}$`)
	mountOptions  = pattern.Lazy(`^[A-Za-z0-9_=,.:/+-]*$`)
)

// systemDirs would take the node down if a volume were mounted on them.
var systemDirs = []string{"/", "/bin", "/boot", "/dev", "/etc", "/lib", "/proc", "/run", "/sbin", "/sys", "/usr", "/var", "/var/lib", folders.VarLib, "/etc/urbd.d"}

// Check validates the definition: it refuses what cannot be written into systemd's files, or cannot work. It does not
// run CheckCommand.
func (s *Service) Check() error {
	switch {
	case s.Mode != Run && s.Mode != Paused && s.Mode != Stopped:
		return fmt.Errorf("the mode %q is unknown: write run, paused or stopped", s.Mode)
	case len(s.Mounts)+len(s.Addresses)+len(s.Units) == 0:
		return errors.New("the service is empty: give it a --mount, an --address or a --unit")
	case max(len(s.Mounts), len(s.Addresses), len(s.Units)) > MaxParts:
		return fmt.Errorf("the service has too many parts: give at most %d of each kind", MaxParts)
	case len(s.CheckCommand) > 4096 || !utf8.ValidString(s.CheckCommand) || strings.ContainsFunc(s.CheckCommand, unicode.IsControl):
		return errors.New("the check is not one line of text: write it into a script, and give the path of that")
	case s.StopSeconds < 0 || s.StopSeconds > 86400:
		return errors.New("the stop timeout is out of range: give 1 to 86400 seconds")
	}
	for i, m := range s.Mounts {
		if err := m.check(); err != nil {
			return err
		}
		if slices.ContainsFunc(s.Mounts, func(o Mount) bool { return strings.HasPrefix(m.KeyFile+"/", o.Dir+"/") }) {
			return fmt.Errorf("the key file %s lies on a volume of the service: choose a place on each node's own disk", m.KeyFile)
		}
		if slices.ContainsFunc(s.Mounts[:i], func(o Mount) bool { return o.Dir == m.Dir || o.Volume == m.Volume }) {
			return fmt.Errorf("the folder %s or volume %d is named twice: give each once", m.Dir, m.Volume)
		}
	}
	for i, a := range s.Addresses {
		switch ip := a.Prefix.Addr(); {
		case !ip.IsGlobalUnicast() || ip.Is4In6() || a.Prefix.Bits() < 1:
			return fmt.Errorf("%v cannot be the address of a service: give one such as 192.0.2.10/24", a.Prefix)
		case a.Interface != "" && !interfaceName().MatchString(a.Interface):
			return fmt.Errorf("%q is no name of an interface: give one that 'ip link' lists", a.Interface)
		case slices.ContainsFunc(s.Addresses[:i], func(o Address) bool { return o.Prefix.Addr() == ip }):
			return fmt.Errorf("%v is named twice: give it once", ip)
		}
	}
	for i, u := range s.Units {
		switch {
		case len(u) > 250 || !unitName().MatchString(u):
			return fmt.Errorf("%q is no name of a service, target, socket, timer or path: give one such as nginx or postgresql@15-main", u)
		case strings.HasPrefix(u, "urbd@") || strings.HasPrefix(u, "urbd-promoter@") || u == "urbd.service":
			return fmt.Errorf("%s has to run on all nodes: leave it out", u)
		case slices.Contains(s.Units[:i], u):
			return fmt.Errorf("%s is named twice: give it once", u)
		}
	}
	return nil
}

func (m Mount) check() error {
	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	switch {
	case !filepath.IsAbs(m.Dir) || filepath.Clean(m.Dir) != m.Dir:
		return fmt.Errorf("%q is no full path: give one such as /srv/db", m.Dir)
	case !utf8.ValidString(m.Dir) || strings.ContainsFunc(m.Dir, isUnprintable) || strings.HasSuffix(m.Dir, " ") || strings.HasSuffix(m.Dir, `\`):
		return fmt.Errorf("systemd's files cannot hold the path %q: choose one without control characters, and without a space or backslash at its end", m.Dir)
	case slices.Contains(systemDirs, m.Dir):
		return fmt.Errorf("the node itself needs %s: choose another folder", m.Dir)
	case m.KeyFile != "" && (!filepath.IsAbs(m.KeyFile) || !utf8.ValidString(m.KeyFile) || strings.ContainsFunc(m.KeyFile, isUnprintable)):
		return fmt.Errorf("%q is no full path of a key file: give one such as /root/db.key", m.KeyFile)
	case !mountOptions().MatchString(m.Options):
		return fmt.Errorf("%q are no options of a mount: give some such as noatime,nodev", m.Options)
	}
	return nil
}

// SharesAPart reports whether two services have a unit, a folder or an address in common.
func (s *Service) SharesAPart(other *Service) bool {
	return slices.ContainsFunc(s.Units, func(u string) bool { return slices.Contains(other.Units, u) }) ||
		slices.ContainsFunc(s.Mounts, func(m Mount) bool {
			return slices.ContainsFunc(other.Mounts, func(o Mount) bool { return o.Dir == m.Dir })
		}) ||
		slices.ContainsFunc(s.Addresses, func(a Address) bool {
			return slices.ContainsFunc(other.Addresses, func(o Address) bool { return o.Prefix.Addr() == a.Prefix.Addr() })
		})
}
