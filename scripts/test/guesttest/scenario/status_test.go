package scenario

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// status is what urbdsetup status --json says of r0, as far as scenarios need it.
type status struct {
	Role        string       `json:"role"`
	Suspended   any          `json:"suspended"`
	Devices     []device     `json:"devices"`
	Connections []connection `json:"connections"`
}

type device struct {
	Volume int    `json:"volume"`
	Disk   string `json:"disk-state"`
	Size   int64  `json:"size"` // KiB
}

type connection struct {
	State   string   `json:"connection-state"`
	Role    string   `json:"peer-role"`
	Volumes []volume `json:"peer_devices"`
}

// volume is a volume as seen by one node, with what it knows of the peer's.
type volume struct {
	Volume    int    `json:"volume"`
	Repl      string `json:"replication-state"`
	PeerDisk  string `json:"peer-disk-state"`
	Received  int64  `json:"received"`    // KiB
	Sent      int64  `json:"sent"`        // KiB
	OutOfSync int64  `json:"out-of-sync"` // KiB
	Disk      string `json:"-"`           // the node's own
}

// conn is the state of the only connection.
func (s *status) conn() string {
	if len(s.Connections) != 1 {
		return fmt.Sprintf("%d connections", len(s.Connections))
	}
	return s.Connections[0].State
}

// volume returns what is known of volume i.
func (s *status) volume(i int) *volume {
	v := &volume{}
	if len(s.Connections) == 1 && i < len(s.Connections[0].Volumes) {
		*v = s.Connections[0].Volumes[i]
	}
	if i < len(s.Devices) {
		v.Disk = s.Devices[i].Disk
	}
	return v
}

// each tells whether ok holds for every volume.
func (s *status) each(ok func(*volume) bool) bool {
	for i := range s.Devices {
		if !ok(s.volume(i)) {
			return false
		}
	}
	return len(s.Devices) > 0
}

func (s *status) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s suspended:%v", s.Role, s.conn(), s.Suspended)
	for i := range s.Devices {
		v := s.volume(i)
		fmt.Fprintf(&b, "; %d: %s %s/%s, %d KiB out of sync", i, v.Repl, v.Disk, v.PeerDisk, v.OutOfSync)
	}
	return b.String()
}

// These are the conditions that a test can wait for.

func synced(s *status) bool {
	return s.conn() == "Connected" && s.each(func(v *volume) bool {
		return v.Repl == "Established" && v.Disk == "UpToDate" && v.PeerDisk == "UpToDate" && v.OutOfSync == 0
	})
}

func lost(s *status) bool { return s.conn() != "Connected" }

// status asks the daemon of h.
func (h *host) status() *status {
	h.t.Helper()
	s, err := h.tryStatus()
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

func (h *host) tryStatus() (*status, error) {
	out, err := h.Try(program("urbdsetup"), "status", "--json", "--statistics", "r0")
	if err != nil {
		return nil, err
	}
	var all []status
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		return nil, fmt.Errorf("status --json: %w\n%s", err, out)
	}
	if len(all) != 1 {
		return nil, fmt.Errorf("status --json: %d resources\n%s", len(all), out)
	}
	return &all[0], nil
}

// await waits until h's status is as wanted, and returns it. Each poll starts a process, so await polls when an event
// comes.
func (h *host) await(what string, ok func(*status) bool) *status {
	h.t.Helper()
	return h.awaitFor(30*time.Second, what, ok)
}

// awaitFor is await with a limit (scaled) of its own.
func (h *host) awaitFor(limit time.Duration, what string, ok func(*status) bool) (s *status) {
	h.t.Helper()
	const timeout = 2 * time.Second // The longest time between two polls.
	var looked time.Time
	err := errNotYet
	lab.Eventually(h.t, limit, h.Name+": "+what, func() error {
		if now := time.Now(); ok(h.told()) || now.Sub(looked) > timeout {
			looked = now
			if s, err = h.tryStatus(); err == nil && !ok(s) {
				err = fmt.Errorf("%v", s)
			}
		}
		return err
	})
	return s
}

var errNotYet = errors.New("not yet")

// watch starts to follow the events of h's daemon.
func (h *host) watch() {
	h.t.Helper()
	h.watches++
	if h.events != nil { // it ends with its daemon
		h.events.End()
	}
	h.events = h.Start(fmt.Sprintf("events-%d", h.watches), program("urbdsetup"), "events2")
}

// told is the status that the events so far add up to, without figures.
func (h *host) told() *status {
	text := h.events.Log()
	if h.heard.from == h.events && h.heard.bytes == len(text) {
		return h.heard.status
	}
	objects := map[string]map[string]string{} // by kind and number
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		is := map[string]string{}
		for _, word := range f[2:] {
			key, value, _ := strings.Cut(word, ":")
			is[key] = value
		}
		if is["name"] != "r0" {
			continue
		}
		key := f[1] + is["volume"]
		if old := objects[key]; old != nil && f[0] == "change" {
			maps.Copy(old, is)
		} else if f[0] == "destroy" {
			delete(objects, key)
		} else {
			objects[key] = is
		}
	}
	h.heard = heard{h.events, len(text), toStatus(objects)}
	return h.heard.status
}

// heard is what so many bytes of events added up to.
type heard struct {
	from   *lab.Proc
	bytes  int
	status *status
}

// toStatus puts together what events tell of r0.
func toStatus(objects map[string]map[string]string) *status {
	s := &status{Role: objects["resource"]["role"], Suspended: objects["resource"]["suspended"]}
	var peers []volume
	for i := 0; objects[fmt.Sprintf("device%d", i)] != nil; i++ {
		own, peer := objects[fmt.Sprintf("device%d", i)], objects[fmt.Sprintf("peer-device%d", i)]
		s.Devices = append(s.Devices, device{Volume: i, Disk: own["disk"]})
		peers = append(peers, volume{Volume: i, Repl: peer["replication"], PeerDisk: peer["peer-disk"]})
	}
	if c := objects["connection"]; c != nil {
		s.Connections = []connection{{State: c["connection"], Role: c["role"], Volumes: peers}}
	}
	return s
}

// logged waits for a line of h's daemon since its log had the length from.
func (h *host) logged(from int, text string) {
	h.t.Helper()
	lab.Eventually(h.t, 30*time.Second, h.Name+": log: "+text, func() error {
		if log := h.daemon.Log(); !strings.Contains(log[min(from, len(log)):], text) {
			return errNotYet
		}
		return nil
	})
}
