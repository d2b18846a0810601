package storm

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// member is a node of a cluster in the storm, and what has happened to it.
type member struct {
	*native.Node
	cluster             *cluster
	name                string
	id                  int
	diskful             bool
	hasExternalMetaData bool
	oldDiskFits         bool     // It is a client, and its lower disk still has the meta data of its time as a disk.
	store               *os.File // the data of its first lower disk, which a client does not use
	application         atomic.Pointer[application]
	promoting           atomic.Bool // Its promoter is starting, running or ending the service.
	endedWell           atomic.Bool // All requests of its last service have succeeded, and so has the final flush.

	// busy is held by whatever ends, pauses or replaces the daemon, or makes its disk hang.
	busy    sync.Mutex
	logRead int // bytes of the daemon's log that earlier rounds have looked at

	recordsJudged int // checkPromise has looked at this many bytes of that log.

	mu      sync.Mutex
	history []moment        // what its events said, oldest first
	owed    map[string]bool // commands of urbdadm that take back what the storm did
}

// moment is the status of a node from some time on.
type moment struct {
	at time.Time
	*native.Status
}

func (m *member) String() string { return m.name }

func (m *member) hasDisk() bool { return m.diskful }

// useLargePackets spares the switch, which is a program, most of its work.
func (m *member) useLargePackets() {
	var err error
	failed := m.Inside(func() {
		var link netlink.Link
		if link, err = netlink.LinkByName("eth0"); err == nil {
			err = netlink.LinkSetMTU(link, 16000)
		}
	})
	if err := errors.Join(failed, err); err != nil {
		m.cluster.t.Fatalf("%s: set the MTU: %v", m.name, err)
	}
}

// see takes the status after an event.
func (m *member) see(s *native.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.history) > 0 && brief(m.history[len(m.history)-1].Status) == brief(s) {
		return
	}
	m.history = append(m.history, moment{time.Now(), s})
	m.cluster.log("    %s is %s", m.name, brief(s))
	m.cluster.changes.Add(1)
}

// brief is a status without its figures.
func brief(s *native.Status) string {
	if s.Role == "" {
		return "down"
	}
	text := s.Role + " " + s.Disks["0"]
	if s.Disks["1"] != "" {
		text += "+" + s.Disks["1"]
	}
	if s.Quorum["0"] != "yes" {
		text += " quorum:no"
	}
	if s.Suspended != "no" {
		text += " suspended:" + s.Suspended
	}
	if s.MayPromote == "yes" {
		text += " may_promote"
	}
	for _, name := range slices.Sorted(maps.Keys(s.Peers)) {
		p := s.Peers[name]
		if p.State == "Connected" {
			text += fmt.Sprintf("; %s %s %s %s", name, p.Role, p.Volumes["0"].Disk, p.Volumes["0"].Replication)
			if v, has := p.Volumes["1"]; has {
				text += fmt.Sprintf(" + %s %s", v.Disk, v.Replication)
			}
		} else {
			text += fmt.Sprintf("; %s %s", name, p.State)
		}
	}
	return text
}

func (m *member) status() *native.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.history[len(m.history)-1].Status
}

// diskSeenBy returns the state of m's disk in the status s of the node viewer. It is empty if
// the two were not connected.
func (m *member) diskSeenBy(viewer *member, s *native.Status) string {
	if m == viewer {
		return s.Disks["0"]
	}
	if p := s.Peers[m.name]; p != nil && p.State == "Connected" {
		return p.Volumes["0"].Disk
	}
	return ""
}

// commandLimit is longer than any fault lasts.
const commandLimit = 90 * time.Second

// try runs a command that may be refused. A command that never ends fails the storm.
func (m *member) try(args ...string) (ok bool) {
	ok, _ = m.tell(args...)
	return ok
}

// tell is try that also returns the command's messages.
func (m *member) tell(args ...string) (ok bool, said string) {
	c, text := m.cluster, strings.Join(args, " ")
	c.note("%s: %s", m.name, text)
	out, err := m.Exec(commandLimit, "", args...)
	switch {
	case err != nil:
		c.fail("%s: %v", m.name, err)
	case out.Status != 0:
		c.note("%s: %s: exit status %d: %s", m.name, text, out.Status, strings.Join(strings.Fields(out.Stderr+out.Stdout), " "))
	default:
		c.log("%s: %s: done", m.name, text)
	}
	return err == nil && out.Status == 0, out.Stderr + out.Stdout
}

// adm is try for urbdadm and the whole resource. words are a verb and its options.
func (m *member) adm(words ...string) (ok bool) {
	return m.try(slices.Concat([]string{"urbdadm"}, words, []string{native.Resource})...)
}

// owe notes a command of urbdadm that has to be given before the round can heal.
func (m *member) owe(command string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.owed[command] = true
}

// takeOwed returns the commands that are owed, and forgets them.
func (m *member) takeOwed() map[string]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	owed := m.owed
	m.owed = map[string]bool{}
	return owed
}

// stopService ends the node's service, if it runs one, and waits a moment for that.
func (m *member) stopService() {
	if a := m.application.Load(); a != nil {
		a.stop()
		until(3*time.Second, func() bool { return m.application.Load() != a })
	}
}

// up brings the resource up on a node that has no memory of it.
func (m *member) up() {
	if !m.adm("up") {
		m.owe("adjust")
	}
}

func (m *member) kill() {
	m.cluster.announce(killedDaemon, m)
	m.cluster.note("%s: kill -9", m.name)
	m.Kill()
}

func (m *member) boot() {
	m.cluster.note("%s: the daemon starts", m.name)
	m.Boot()
}

// pause stops the daemon while meanwhile runs.
func (m *member) pause(meanwhile func()) {
	m.cluster.note("%s: the daemon is paused", m.name)
	m.Daemon().Signal(syscall.SIGSTOP)
	meanwhile()
	m.cluster.note("%s: the daemon goes on", m.name)
	m.Daemon().Signal(syscall.SIGCONT)
}

// powerOff takes the power of some nodes at the same moment. No packet leaves them any more, not
// even a reset, and their disks lose some of what was not flushed.
func (c *cluster) powerOff(seed uint64, victims ...*member) {
	c.announce(powerCut, victims...)
	c.note("%v: the power fails", victims)
	for _, m := range victims {
		m.Cut()
	}
	for _, m := range victims {
		m.Daemon().Signal(syscall.SIGKILL)
	}
	for _, m := range victims {
		m.Daemon().Wait(time.Minute)
		m.Run("sh", "-c", "rm -rf /run/urbd/*")
		if !m.hasDisk() {
			continue
		}
		m.awaitIdleDisk()
		c.ledger.losePower()
		lost, err := m.Disk(0).Fault().CutPower(seed)
		if err != nil {
			c.t.Fatalf("%s: %v", m.name, err)
		}
		c.note("%s: the disk has lost %d blocks", m.name, lost)
	}
}

// awaitIdleDisk waits until the kernel has finished what a dead daemon had asked of the disk.
func (m *member) awaitIdleDisk() {
	lab.Eventually(m.cluster.t, time.Minute, m.name+": an idle disk", func() error {
		// The daemon opens the disk exclusively, and its requests hold that file.
		f, err := os.OpenFile(m.Disk(0).Path, os.O_RDONLY|os.O_EXCL, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		return m.requestsInFlight()
	})
}

// requestsInFlight returns an error while the kernel has requests for the lower disk.
func (m *member) requestsInFlight() error {
	text, err := os.ReadFile(filepath.Join("/sys/block", filepath.Base(m.Disk(0).Path), "inflight"))
	if err == nil && !slices.Equal(strings.Fields(string(text)), []string{"0", "0"}) {
		err = fmt.Errorf("reads and writes in flight: %s", text)
	}
	return err
}

func (m *member) powerOn() {
	m.Reconnect()
	m.boot()
	m.up()
}

func (m *member) setDisk(f fault.DiskFault) {
	m.cluster.note("%s: disk %+v", m.name, f)
	if err := m.Disk(0).Fault().Set(f); err != nil {
		m.cluster.t.Fatalf("%s: %v", m.name, err)
	}
}

// logOfRound returns what the node's daemons have logged in this round.
func (m *member) logOfRound() string { return m.Daemon().Log()[m.logRead:] }
