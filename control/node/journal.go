package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// record is what the next daemon has to know of a resource: everything that an
// administrator configured, the role, and the identity of its block devices.
type record struct {
	BootID  string
	Name    string
	Becomes string `json:",omitempty"` // the name, once the file has it
	Opts    control.ResourceOpts
	Primary bool
	Opened  bool `json:",omitempty"` // Primary by auto-promote
	Forced  bool `json:",omitempty"` // Secondary by force
	Suspend bool `json:",omitempty"` // suspend-io is in force
	Votes   bool `json:",omitempty"` // the daemon keeps votes; an older one leaves this out
	Volumes []volumeRecord
	Conns   []connRecord

	Raw map[string][]byte `json:",omitempty"` // texts that are not UTF-8: rawtext.go
}

type volumeRecord struct {
	Number, Minor uint32
	Conf          control.DeviceConf
	Disk          *control.DiskConf `json:",omitempty"`
	Tag           uint64            `json:",omitempty"` // of the block device, 0: there is none
	Exposed       uint64            `json:",omitempty"` // generation of the data that applications saw
	Shape         shape             `json:",omitzero"`  // of the block device
	Dropped       bool              `json:",omitempty"` // it is to go, with its users
}

type connRecord struct {
	Peer    uint32
	Net     control.NetConf
	Paths   []control.Path
	PDs     map[uint32]control.PeerDeviceConf
	Connect bool
	Absent  time.Duration `json:",omitempty"` // since boot: the daemon ended as planned, without this peer

	TLSPaths []control.Path `json:",omitempty"` // in place of Paths
}

func (k *record) role() role {
	switch {
	case k.Primary && k.Opened:
		return openedPrimary
	case k.Primary:
		return commandedPrimary
	case k.Forced:
		return forcedSecondary
	}
	return secondary
}

func utoa(n uint32) string { return strconv.FormatUint(uint64(n), 10) }

func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

func (r *resource) record() record {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := record{BootID: bootID(), Name: r.name(), Opts: r.opts, Primary: r.role.primary(), Opened: r.role == openedPrimary, Forced: r.role == forcedSecondary, Suspend: r.suspend,
		Votes: r.n.keepsVotes()}
	for _, v := range r.volumes {
		x := volumeRecord{Number: v.number, Minor: v.minor, Conf: v.conf, Disk: v.disk, Tag: v.tag, Exposed: v.exposed}
		if v.dev != nil {
			x.Shape, x.Dropped = v.dev.shape, v.dev.dropped
		}
		k.Volumes = append(k.Volumes, x)
	}
	for _, c := range r.conns {
		k.Conns = append(k.Conns, c.record())
	}
	return k
}

func (r *resource) journalFile() string { return r.n.path("res", r.name()+".json") }

// halfWritten ends the name of a record on its way.
const halfWritten = ".new"

// journal writes the record of the resource, atomically. The run directory is
// memory: a crash of the machine ends the devices too.
func (r *resource) journal() error {
	defer r.n.publisher.changed(r.name())
	r.writing.Lock()
	defer r.writing.Unlock()
	return r.writeRecord()
}

func (r *resource) writeRecord() error { return r.store(r.record()) }

func (r *resource) store(k record) error {
	k.keepRaw()
	b, err := json.MarshalIndent(k, "", "\t")
	if err != nil {
		return err
	}
	tmp := r.journalFile() + halfWritten
	if err := os.WriteFile(tmp, b, 0o600); err != nil {
		return err
	}
	return os.Rename(tmp, r.journalFile())
}

// expose journals which generation applications see of a Primary, if it is
// another one than the record says.
func (r *resource) expose(s *replication.Status) {
	changed := false
	r.mu.Lock()
	for _, v := range r.volumes {
		for i := range s.Devices {
			if d := &s.Devices[i]; d.Vol == int(v.number) && r.role.primary() && s.Role == state.Primary && v.exposed != d.ExposedUUID {
				v.exposed, changed = d.ExposedUUID, true
			}
		}
	}
	r.mu.Unlock()
	if !changed {
		return
	}
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.life.Err() != nil { // forget may have been before us
		return
	}
	if err := r.writeRecord(); err != nil {
		r.log.Error().Err(err).Msg("journal")
	}
}

// forget removes the record of a resource that is gone.
func (r *resource) forget() {
	r.writing.Lock()
	defer r.writing.Unlock()
	for _, f := range []string{r.journalFile(), r.noteFile()} {
		if err := os.Remove(f); err != nil && !errors.Is(err, os.ErrNotExist) {
			r.log.Warn().Err(err).Msg("journal")
		}
	}
}

// records reads what a daemon before us left, as far as it is of this boot. What
// can't be read is set aside, and the error says so; the others count.
func (n *Node) records() (out []record, err error) {
	files, err := filepath.Glob(n.path("res", "*.json"))
	if err != nil {
		return nil, err
	}
	boot := bootID()
	var errs []error
	for _, f := range files {
		k, err := readRecord(f)
		switch {
		case err != nil:
			errs = append(errs, setAside(f, err))
		case k.BootID != boot:
			_ = os.Remove(f) // its devices ended with that boot
		default:
			out = append(out, k)
		}
	}
	return out, errors.Join(errs...)
}

func readRecord(file string) (k record, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return k, err
	}
	if err := json.Unmarshal(b, &k); err != nil {
		return k, err
	}
	k.restoreRaw()
	if k.Becomes != "" && k.Becomes+".json" == filepath.Base(file) {
		k.Name = k.Becomes
	}
	if k.Name+".json" != filepath.Base(file) {
		return k, fmt.Errorf("it is the record of %q", k.Name)
	}
	return k, nil
}

// garbled is what the record of a resource is renamed to that can't be read.
const garbled = ".garbled"

// setAside keeps a record that can't be read from the next daemon.
func setAside(file string, why error) error {
	to := strings.TrimSuffix(file, ".json") + garbled
	return errors.Join(fmt.Errorf("journal %s: %w: it is kept as %s, the resource is not recovered", file, why, to), os.Rename(file, to))
}
