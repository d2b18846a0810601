package advicestorm

import (
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/health"
)

type sortOfTrouble uint8

const (
	badFolder sortOfTrouble = iota
	brokenLink
	powerCut
	totalLoss
)

// A trouble is something that the storm has broken.
type trouble struct {
	sort     sortOfTrouble
	what     string
	machines []*machine
	names    []string // What hosts and peers call the machines.

	began, healed time.Time // It has healed when health has said OK on all nodes.
	repair        func()    // It is nil once the hardware works, and for a total loss.

	topics    []string // One of these has to be told.
	kinds     []string // These may be told by its machines, or about them.
	ofAnyNode []string // These may be told about other machines too.
}

var (
	// ofAbsence follow when a node is out of reach, and comes back.
	ofAbsence = []string{"absent", "bad-network", "unstable-link", "old-data", "resync", "no-fail-over"}
	// ofOutage follow when the service stops, or a node is cut off from all others.
	ofOutage = []string{"service-down", "no-quorum"}
	// ofBoot are seen while the units of a machine start or stop.
	ofBoot = []string{"no-promoter", "backup-fails", "backup-old", "node-problem"}
)

func (s *site) begin(t *trouble) *trouble {
	s.t.Helper()
	for _, m := range t.machines {
		t.names = append(t.names, m.Name, s.peerName(m))
	}
	if t.sort >= powerCut || len(s.standing()) > 0 { // A single hidden fault stops nothing.
		t.ofAnyNode = slices.Concat(t.ofAnyNode, ofOutage)
	}
	t.began, s.troubles = time.Now(), append(s.troubles, t)
	s.note("%s: %s", t.what, strings.Join(slices.Compact(slices.Clone(t.names)), " "))
	s.counts[t.what]++
	return t
}

// standing returns the troubles whose hardware is broken and can be repaired.
func (s *site) standing() []*trouble {
	return slices.DeleteFunc(slices.Clone(s.troubles), func(t *trouble) bool { return t.repair == nil })
}

func (s *site) repair(t *trouble) {
	s.t.Helper()
	s.note("repaired: %s of %s", t.what, t.machines[0].Name)
	t.repair()
	t.repair = nil
}

// spoilFolder makes the file system of a machine's votes read-only, or fills it.
func (s *site) spoilFolder(m *machine) *trouble {
	what, spoil, heal := "read-only folder", "until mount -o remount,ro "+folder+"; do sleep 0.05; done", "mount -o remount,rw "+folder
	isFull := s.r.IntN(2) == 0
	if s.isWitness(m) { // It keeps its lock open for writing, which forbids a remount.
		spoil, heal = "mount --bind -o ro "+folder+" "+folder, "umount --lazy "+folder
	}
	if isFull {
		what, heal = "full folder", "rm "+folder+"/filler"
		// The filler goes on until it is removed, because a file of the product may free a block at any time.
		spoil = "cd " + folder + `; cat /dev/zero >filler || :
			while test -e filler; do dd if=/dev/zero of=filler bs=4k oflag=append conv=notrunc,nocreat || sleep 0.5; done &>/dev/null </dev/null &`
	}
	t := s.begin(&trouble{sort: badFolder, what: what, machines: []*machine{m}, topics: []string{"votes-unwritable " + s.peerName(m)},
		kinds: []string{"votes-unwritable", "witness-folder", "logged-error"}})
	run := func(script string) {
		m.Shell(script)
		if m.IsOn() && !isFull {
			m.Sh(script) // A machine that runs has its own copies of the mounts.
		}
	}
	run(spoil)
	t.repair = func() { run(heal) }
	return t
}

// cutLink drops the packets that one machine sends to another.
func (s *site) cutLink(from, to *machine) *trouble {
	t := s.begin(&trouble{sort: brokenLink, what: "lost link", machines: []*machine{from, to},
		topics: []string{"absent " + s.peerName(from), "absent " + s.peerName(to)}, kinds: append([]string{"site-dark"}, ofAbsence...), ofAnyNode: []string{"no-fail-over", "site-dark"}})
	from.Run("ip", "route", "add", "blackhole", to.Addr)
	t.repair = func() { from.Run("ip", "route", "del", "blackhole", to.Addr) }
	return t
}

// switchOff has stop end a machine. A round of the backup that meets the fail-over fails on the node that is left.
func (s *site) switchOff(m *machine, what string, stop func(*machine)) *trouble {
	t := s.begin(&trouble{sort: powerCut, what: what, machines: []*machine{m}, topics: []string{"absent " + s.peerName(m)},
		kinds: slices.Concat(ofAbsence, ofBoot), ofAnyNode: []string{"site-dark", "no-fail-over", "backup-fails"}, repair: m.Boot})
	stop(m)
	return t
}

// destroy ends a machine for good. What is left of it is a spare one, installed anew.
func (s *site) destroy(m *machine) *trouble {
	t := s.begin(&trouble{sort: totalLoss, what: "machine lost for good", machines: []*machine{m}, topics: []string{"absent " + s.peerName(m)},
		ofAnyNode: slices.Concat(ofAbsence, ofBoot, []string{"no-promise", "config-differs", "site-dark"})})
	m.CutPower()
	return t
}

// isNamedBy reports whether a finding of a node sends its reader to the trouble.
func (s *site) isNamedBy(t *trouble, node *machine, f health.Finding) bool {
	m := t.machines[0]
	isAbsent := func(peer *machine) bool {
		return familyOf(string(f.Kind)) == "absent" && slices.Contains(f.AllPeers(), s.peerName(peer))
	}
	switch t.sort {
	case badFolder:
		isThere := strings.Contains(f.Next, m.Name) || s.isWitness(m) && strings.Contains(f.Next, "the folder of the witness")
		return f.Kind == health.VotesUnwritable && strings.Contains(f.Next, "writable") && isThere
	case brokenLink:
		return node == m && isAbsent(t.machines[1]) || node == t.machines[1] && isAbsent(m)
	}
	return isAbsent(m)
}
