package decide

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

const gib = 1 << 30

// A scene is a whole volume with disks on a and b and a tie-breaker on c, in use on a, beside perhaps more nodes.
type scene struct {
	v      *volume.Volume
	w      World
	wishes Wishes
}

func emptyWorld(names string) World {
	w := World{}
	for name := range strings.FieldsSeq(names) {
		w[name] = &Node{Name: name, Topology: name, Address: netip.AddrFrom4([4]byte{192, 0, 2, name[0]}),
			Report: &volume.Report{Host: name, Daemon: volume.Running, Free: 10 * gib, Copies: map[string]*volume.Copy{}}}
	}
	return w
}

func newVolume(name string) *volume.Volume {
	return &volume.Volume{ID: volume.IDFor(name), Generation: 2, Phase: volume.Ready, Size: gib, Copies: 2}
}

func newScene(more string) *scene {
	s := &scene{v: newVolume("data"), w: emptyWorld("a b c " + more)}
	s.settle("A B c")
	s.copy("a").IsPrimary = true
	return s
}

// settle makes the volume whole on some members, of which those in capitals have disks. Other nodes keep what they have.
func (s *scene) settle(layout string) {
	s.v = s.v.Next()
	s.v.Members, s.v.Changing = nil, false
	for word := range strings.FieldsSeq(layout) {
		name := strings.ToLower(word)
		s.v.Members = append(s.v.Members, volume.Member{Node: name, Host: name, Address: s.w[name].Address, Disk: name != word})
	}
	for _, m := range s.v.Members {
		c := &volume.Copy{Record: s.v, IsConfigured: true, IsUp: true, HasQuorum: true, IsGood: m.Disk, IsTieBreaker: !m.Disk, Peers: map[string]volume.Peer{}}
		for _, o := range without(s.v.Members, m.Node) {
			c.Peers[o.Host] = volume.Peer{IsConnected: true, IsGood: o.Disk}
		}
		if s.v.HasWitness() {
			c.Witness = &volume.Peer{IsConnected: true}
		}
		if m.Disk {
			c.DiskSize = volume.DiskSize(s.v.Size)
		}
		s.w[m.Node].Report.Copies[s.v.ID] = c
	}
}

// pair makes the volume one of a and b with the witness of the cluster.
func (s *scene) pair() {
	s.wishes.Witness = &volume.Witness{Address: "far:7788", Site: "1"}
	s.v.Witness = &volume.Witness{Address: "far:7788", Site: "1"}
	s.settle("A B")
	delete(s.w["c"].Report.Copies, s.v.ID)
}

func (s *scene) move(node string, to byte) {
	s.w[node].Address = netip.AddrFrom4([4]byte{192, 0, 2, to})
}

func (s *scene) copy(node string) *volume.Copy { return s.w.Copy(node, s.v.ID) }

// cut takes a node from its peers. Its agent still answers.
func (s *scene) cut(node string) {
	s.copy(node).HasQuorum = false
	for _, m := range without(s.v.Members, node) {
		if c := s.copy(m.Node); c != nil {
			c.Peers[node], c.MayPromote = volume.Peer{}, s.copy(node).IsPrimary
		}
	}
}

func (s *scene) kill(node string) {
	s.cut(node)
	s.w[node].Report = nil
}

func (s *scene) failDisk(node string) {
	s.copy(node).IsGood, s.copy(node).HasFailed = false, true
	for _, m := range without(s.v.Members, node) {
		s.copy(m.Node).Peers[node] = volume.Peer{IsConnected: true}
	}
}

func layoutOf(members []volume.Member) string {
	var words []string
	for _, m := range members {
		if m.Disk {
			m.Node = strings.ToUpper(m.Node)
		}
		words = append(words, m.Node)
	}
	return strings.Join(words, " ")
}

// nextAfter says what is done when the scene has lasted for a time.
func (s *scene) nextAfter(d time.Duration) string {
	var t Timers
	var overdue Overdue
	for _, now := range []time.Duration{0, d} {
		t.Begin(time.Time{}.Add(now))
		overdue = OverdueOf(s.v, s.w, s.wishes.Pods, &t, 30*time.Minute)
	}
	step := Next(s.v, s.w, []*volume.Volume{s.v}, s.wishes, overdue)
	text := []string{"nothing", "store", "replace", "tell", "apply", "remove", "trim", "forget", "evict", "demote"}[step.Action] + " " + step.Node
	if step.Volume != nil {
		text += fmt.Sprint(step.Volume.Phase, " ", layoutOf(step.Volume.Members))
		if w := step.Volume.Witness; step.Volume.HasWitness() {
			text += " " + w.Address + "/" + w.Site
		}
		for _, m := range step.Volume.Members {
			if last := m.Address.As4()[3]; last != m.Node[0] {
				text += fmt.Sprintf(" %s@%d", m.Node, last)
			}
		}
	}
	return strings.TrimSpace(text)
}

func TestNext(t *testing.T) {
	creating := func(s *scene) { s.v.Phase = volume.Creating } // The nodes have the very same record.
	deleting := func(s *scene) { s.copy("a").IsPrimary, s.v = false, s.v.Next(); s.v.Phase = volume.Deleting }
	cleaned := func(s *scene, nodes ...string) {
		for _, name := range nodes {
			delete(s.w[name].Report.Copies, s.v.ID)
		}
	}
	for _, c := range []struct {
		name, more string
		after      time.Duration
		change     func(*scene)
		want       string
	}{
		{"all is well", "d", time.Hour, func(*scene) {}, "nothing"},
		{"a short absence", "d", 29 * time.Minute, func(s *scene) { s.kill("b") }, "nothing"},
		{"a spare node", "d", time.Hour, func(s *scene) { s.kill("b") }, "replace ready A c D"},
		{"a full spare node", "d", time.Hour, func(s *scene) { s.kill("b"); s.w["d"].Report.Free = gib }, "replace ready A C"},
		{"no spare node", "", time.Hour, func(s *scene) { s.kill("b") }, "replace ready A C"},
		{"no room at all", "", time.Hour, func(s *scene) { s.kill("b"); s.w["c"].Report.Free = 0 }, "nothing"},
		{"larger sectors", "d", time.Hour, func(s *scene) { s.kill("b"); s.w["c"].Report.Sector, s.w["d"].Report.Sector = 4096, 4096 }, "nothing"},
		{"which the volume has too", "d", time.Hour, func(s *scene) { s.kill("b"); s.w["d"].Report.Sector, s.copy("a").Sector = 4096, 4096 }, "replace ready A c D"},
		{"a cordoned node", "d", time.Hour, func(s *scene) { s.kill("b"); s.w["b"].IsCordoned = true }, "nothing"},
		{"a deleted Node", "d", time.Minute, func(s *scene) { s.kill("b"); delete(s.w, "b") }, "replace ready A c D"},
		{"only the agent is silent", "d", time.Hour, func(s *scene) { s.w["b"].Report = nil }, "nothing"},
		{"the tie-breaker, with a spare", "d", time.Hour, func(s *scene) { s.kill("c") }, "replace ready A B d"},
		{"the tie-breaker, without one", "", time.Hour, func(s *scene) { s.kill("c") }, "nothing"},
		{"two nodes are away", "d e", time.Hour, func(s *scene) { s.kill("b"); s.kill("c"); s.copy("a").HasQuorum = false }, "nothing"},
		{"new nodes after a rescue", "d e", time.Minute, func(s *scene) { s.kill("b"); s.kill("c"); delete(s.w, "b"); delete(s.w, "c") }, "replace ready A D e"},
		{"none has come yet", "", time.Minute, func(s *scene) { s.kill("b"); s.kill("c"); delete(s.w, "b"); delete(s.w, "c") }, "nothing"},
		{"a lost node may still run", "d e", time.Hour, func(s *scene) { s.kill("b"); s.kill("c"); delete(s.w, "b") }, "nothing"},
		{"nobody has rescued it", "d e", time.Hour, func(s *scene) { s.wipe("b", "c"); delete(s.w, "b"); delete(s.w, "c") }, "nothing"},
		{"a deleted Node still votes", "d e", time.Hour, func(s *scene) { s.kill("b"); delete(s.w, "b"); delete(s.w, "c") }, "nothing"},
		{"the only good disk is away", "d", time.Hour, func(s *scene) { s.kill("a"); s.copy("b").IsGood = false }, "nothing"},
		{"a failed disk", "d", time.Minute, func(s *scene) { s.failDisk("b") }, "replace ready A c D"},
		{"the failed disk of the Primary", "d", time.Minute, func(s *scene) { s.failDisk("a") }, "replace ready B C a"},
		{"a disk during a boot", "d", 5 * time.Second, func(s *scene) { s.failDisk("b") }, "nothing"},
		{"a node that was installed anew", "", 0, func(s *scene) { s.cut("b"); cleaned(s, "b") }, "apply"},
		{"a damaged record", "", 0, func(s *scene) { s.copy("b").Record = nil }, "tell b"},
		{"an interrupted change", "", 0, func(s *scene) { s.v.Changing = true }, "apply"},
		{"a former member", "d", 0, func(s *scene) { s.settle("A D c") }, "remove b"},
		{"a former member beside a resync", "d", 0, func(s *scene) { s.settle("A D c"); s.copy("d").IsGood = false }, "nothing"},
		{"a former member that is still a peer", "d", 0, func(s *scene) { s.settle("A D c"); s.copy("a").Peers["b"] = volume.Peer{} }, "nothing"},
		{"a former disk", "", 0, func(s *scene) { s.settle("A C b"); s.copy("b").DiskSize = gib }, "trim b"},
		{"a former member that is clean", "", 0, func(s *scene) { s.settle("A C"); cleaned(s, "b") }, "replace ready A C b"},

		{"another address", "", 0, func(s *scene) { s.cut("b"); s.move("b", 1) }, "store ready A B c b@1"},
		{"one at which no agent answers", "", 0, func(s *scene) { s.kill("b"); s.move("b", 1) }, "nothing"},
		{"one while another node is away", "", 0, func(s *scene) { s.kill("c"); s.cut("a"); s.cut("b"); s.move("b", 1) }, "store ready A B c b@1"},
		{"the address of a node that is away", "", 0, func(s *scene) { s.kill("c"); s.move("b", 'c') }, "nothing"},
		{"exchanged addresses", "", 0, func(s *scene) { s.move("a", 'b'); s.move("b", 'a') }, "store ready A B c a@98 b@97"},

		{"a pair needs no tie-breaker", "", time.Hour, (*scene).pair, "nothing"},
		{"nor while its witness is away", "", time.Hour, func(s *scene) { s.pair(); s.copy("a").Witness.IsConnected = false }, "nothing"},
		{"a pair with a spare node", "", time.Hour, func(s *scene) { s.pair(); s.kill("b") }, "replace ready A C far:7788/1"},
		{"another token", "", 0, func(s *scene) { s.pair(); s.wishes.Witness.Site = "2" }, "replace ready A B far:7788/2"},
		{"which waits for both nodes", "", 0, func(s *scene) { s.pair(); s.wishes.Witness.Site = "2"; s.kill("b") }, "nothing"},
		{"no witness any more", "", 0, func(s *scene) { s.pair(); s.wishes.Witness = nil }, "replace ready A B c"},
		{"and no third node", "", 0, func(s *scene) { s.pair(); s.wishes.Witness = nil; delete(s.w, "c") }, "nothing"},
		{"a token that cannot be read", "", 0, func(s *scene) { s.pair(); s.wishes = Wishes{KeepsWitness: true} }, "nothing"},
		{"a tie-breaker stays beside a witness", "", 0, func(s *scene) { s.wishes.Witness = &volume.Witness{Address: "far:7788"} }, "nothing"},

		{"the witness runs on the only spare node", "", time.Hour, func(s *scene) { s.pairBeside("c"); s.kill("b") }, "replace ready A C"},
		{"which replaces a disk", "", time.Hour, func(s *scene) { s.pairBeside("c"); s.failDisk("b") }, "replace ready A C b"},
		{"there is another one", "d", time.Hour, func(s *scene) { s.pairBeside("c"); s.kill("b") }, "replace ready A D far:7788/1"},
		{"it does not come back to its node", "", 0, func(s *scene) { s.pairBeside("b"); s.v.Witness = nil; s.settle("A B"); delete(s.w, "c") }, "nothing"},

		{"a pod that no member can run", "d", 0, func(s *scene) { s.stuck("d") }, "replace ready A B d"},
		{"while a member is away", "d", 0, func(s *scene) { s.kill("a"); s.stuck("d") }, "replace ready B c D"},
		{"which its other claim is joining already", "d", 0, func(s *scene) {
			other := s.another("A B c")
			other.Members[2].Node, other.Members[2].Host, other.Changing = "d", "d", true
			s.stuck("d", other)
		}, "replace ready A B d"},
		{"beside a witness", "", 0, func(s *scene) { s.pair(); s.stuck("c") }, "replace ready B C far:7788/1"},
		{"a pod that the tie-breaker can run", "d", time.Hour, func(s *scene) { s.stuck("cd") }, "nothing"},
		{"a pod that no node can run", "d", time.Hour, func(s *scene) { s.stuck("") }, "nothing"},
		{"another pod is about to mount it", "d", time.Hour, func(s *scene) { s.stuck("d"); s.wishes.Pods = append(s.wishes.Pods, Pod{Node: "c"}) }, "nothing"},
		{"a Primary without a pod keeps one waiting", "", time.Minute, func(s *scene) { s.stuck("b"); s.copy("a").IsPrimary = true }, "demote a"},
		{"which the kubelet may be about to end", "", time.Second, func(s *scene) { s.stuck("b"); s.copy("a").IsPrimary = true }, "nothing"},
		{"or which a rescue still needs", "", time.Minute, func(s *scene) { s.stuck("b"); s.copy("a").IsPrimary, s.copy("b").IsGood = true, false }, "nothing"},
		{"its other claim is elsewhere", "d e f", 0, func(s *scene) { s.stuck("abcdef", s.another("D E f")) }, "nothing"},
		{"where it has to go", "d e f", 0, func(s *scene) { s.stuck("def", s.another("D E f")) }, "replace ready A B d"},
		{"or where another pod has that", "d e f", 0, func(s *scene) {
			other := s.another("D E f")
			s.w.Copy("e", other.ID).IsPrimary = true
			s.stuck("abcdef", other)
		}, "replace ready A B e"},
		{"too few copies", "d", 0, func(s *scene) { s.v.Copies = 3 }, "replace ready A B C"},
		{"the data follow a pod", "", time.Hour, func(s *scene) { s.runsOn("c", "c") }, "replace ready a B C"},
		{"but not at once", "", time.Second, func(s *scene) { s.runsOn("c", "c") }, "nothing"},
		{"nor one that can go to them", "", time.Hour, func(s *scene) { s.runsOn("c", "bc") }, "nothing"},

		{"a node is emptied", "d", 0, func(s *scene) { s.w["b"].IsEvacuated = true }, "replace ready A c D"},
		{"its pod goes first", "d", 0, func(s *scene) { s.runsOn("a", "abcd"); s.w["a"].IsEvacuated = true }, "evict a"},
		{"unless that can run nowhere else", "d", 0, func(s *scene) { s.runsOn("a", "a"); s.w["a"].IsEvacuated = true }, "nothing"},
		{"no node can take its place", "", 0, func(s *scene) { s.w["b"].IsEvacuated = true }, "nothing"},
		{"it waits for a resync", "d", 0, func(s *scene) { s.w["c"].IsEvacuated, s.copy("b").IsGood = true, false }, "nothing"},

		{"a spare node without the volume group", "d", time.Hour, func(s *scene) { s.v.Group = "vg"; s.kill("b") }, "nothing"},
		{"one with it", "d", time.Hour, func(s *scene) {
			s.v.Group = "vg"
			s.kill("b")
			s.w["d"].Report.Groups = map[string]int64{"vg": 2 * gib}
		}, "replace ready A c D"},
		{"one whose group has larger sectors", "d", time.Hour, func(s *scene) {
			s.v.Group = "vg"
			s.kill("b")
			s.w["d"].Report.Groups, s.w["d"].Report.GroupSectors = map[string]int64{"vg": 2 * gib}, map[string]int{"vg": 4096}
		}, "nothing"},
		{"one whose group is full", "d", time.Hour, func(s *scene) { s.v.Group = "vg"; s.kill("b"); s.w["d"].Report.Groups = map[string]int64{"vg": gib} }, "nothing"},

		{"a Secret with old members", "d", time.Hour, func(s *scene) { old := s.v; s.settle("A D c"); s.v = old }, "store ready A D c"},
		{"a Secret with an old phase", "", time.Hour, func(s *scene) { old := *s.v; old.Phase = volume.Creating; s.v = &old }, "store ready A B c"},
		{"a damaged Secret", "", 0, func(s *scene) { s.v = &volume.Volume{ID: s.v.ID} }, "store ready A B c"},
		{"a Secret with another number", "d", time.Hour, func(s *scene) { s.kill("b"); s.v = s.v.Next(); s.v.Number++ }, "nothing"},
		{"the Secret of a deleted volume", "", time.Hour, func(s *scene) { cleaned(s, "a", "b", "c") }, "nothing"},

		{"a young creation", "", time.Minute, creating, "nothing"},
		{"an abandoned creation", "", time.Hour, creating, "store deleting A B c"},
		{"one whose disk is being zeroed", "", time.Hour, func(s *scene) { creating(s); s.copy("b").IsZeroing = true }, "nothing"},
		{"one beside a silent node", "d", time.Hour, func(s *scene) { creating(s); s.w["d"].Report = nil }, "nothing"},
		{"one with a lost record", "", time.Hour, func(s *scene) { creating(s); s.copy("b").Record = nil }, "nothing"},
		{"a deletion asks the Primary first", "", 0, func(s *scene) { deleting(s); s.copy("b").IsPrimary = true }, "remove b"},
		{"it waits for a node", "", time.Hour, func(s *scene) { deleting(s); s.kill("b"); cleaned(s, "a", "c") }, "nothing"},
		{"but not for a deleted one", "", 0, func(s *scene) { deleting(s); cleaned(s, "a", "c"); delete(s.w, "b") }, "forget"},
	} {
		s := newScene(c.more)
		c.change(s)
		if s.nextAfter(c.after) != c.want {
			t.Errorf("%s: %q, want %q", c.name, s.nextAfter(c.after), c.want)
		}
	}
}

func TestLost(t *testing.T) {
	const never = -1
	replaced := func(s *scene) { s.cut("a"); s.w["a"].Report.Daemon = volume.Absent }
	for name, c := range map[string]struct {
		changes map[int]func(*scene) // By second.
		want    int
	}{
		"a dead node":            {map[int]func(*scene){0: func(s *scene) { s.kill("a") }}, 5},
		"a node that is cut off": {map[int]func(*scene){0: func(s *scene) { s.cut("a") }}, 5},
		"a daemon that hangs":    {map[int]func(*scene){0: func(s *scene) { s.cut("a"); s.w["a"].Report.Daemon = volume.Stuck }}, 5},
		"a silent agent":         {map[int]func(*scene){0: func(s *scene) { s.w["a"].Report = nil }}, never},
		"no successor":           {map[int]func(*scene){0: func(s *scene) { s.kill("a"); s.copy("b").MayPromote, s.copy("c").MayPromote = false, false }}, never},
		"a daemon stays away":    {map[int]func(*scene){0: replaced}, 120},
		"both pods stay away":    {map[int]func(*scene){0: func(s *scene) { s.kill("a"); s.w["a"].Refuses = true }}, 120},
		"an upgrade": {map[int]func(*scene){0: replaced, 60: func(s *scene) { s.w["a"].Report.Daemon = volume.Running },
			63: func(s *scene) { s.settle("A B c") }}, never},
		"two short cuts": {map[int]func(*scene){0: func(s *scene) { s.cut("a") }, 4: func(s *scene) { s.settle("A B c"); s.copy("a").IsPrimary = true },
			5: func(s *scene) { s.cut("a") }}, 10},
	} {
		s, got := newScene(""), never
		var timers Timers
		for second := 0; second < 200 && got == never; second++ {
			if change := c.changes[second]; change != nil {
				change(s)
			}
			timers.Begin(time.Unix(int64(second), 0))
			if lost := Lost(s.v, s.w, &timers, 5*time.Second); slices.Equal(lost, []string{"a"}) {
				got = second
			}
		}
		if got != c.want {
			t.Errorf("%s: the pods move after %d s, want %d", name, got, c.want)
		}
	}
}

func TestPlace(t *testing.T) {
	other := func(layout string, size int64) *volume.Volume {
		s := &scene{v: newVolume("other"), w: emptyWorld("a b c d")}
		s.v.Size = size
		s.settle(layout)
		return s.v
	}
	for name, c := range map[string]struct {
		nodes  string
		change func(World, *Wishes) []*volume.Volume
		want   string // The layout, or words of the refusal.
	}{
		"the pod's node": {"a b c d", func(_ World, h *Wishes) []*volume.Volume { h.First = "d"; return nil }, "D A b"},
		"which is full":  {"a b c", func(w World, h *Wishes) []*volume.Volume { h.First, w["a"].Report.Free = "a", gib; return nil }, "B C a"},
		"promised space": {"a b c d", func(World, *Wishes) []*volume.Volume { return []*volume.Volume{other("A B c", 9*gib)} }, "C D a"},
		"zones":          {"a b c d", func(w World, _ *Wishes) []*volume.Volume { w["c"].Zone, w["d"].Zone = "2", "3"; return nil }, "A C d"},
		"allowed nodes":  {"a b c d", func(_ World, h *Wishes) []*volume.Volume { h.Allowed = []string{"c", "d"}; return nil }, "C D a"},
		"the pod's other": {"a b c d", func(_ World, h *Wishes) []*volume.Volume {
			h.Siblings = append(h.Siblings, other("B D c", gib))
			return nil
		}, "B D c"},
		"a tainted node": {"a b c", func(w World, _ *Wishes) []*volume.Volume {
			w["b"].IsClosed, w["b"].Report.Free = true, 99*gib
			return nil
		}, "A C b"},
		"a pod's selector":    {"a b c d", func(_ World, h *Wishes) []*volume.Volume { h.Pods = []Pod{{CanRun: among("cd")}}; return nil }, "C D a"},
		"a node that is down": {"a b c", func(w World, _ *Wishes) []*volume.Volume { w["a"].Report = nil; return nil }, "B C <nil>"},
		"two nodes":           {"a b", func(World, *Wishes) []*volume.Volume { return nil }, "Add a node"},
		"no ublk":             {"a b c", func(w World, _ *Wishes) []*volume.Volume { w["b"].Report.Unfit = "Load ublk."; return nil }, "b: Load ublk."},
		"one host name":       {"a b c", func(w World, _ *Wishes) []*volume.Volume { w["c"].Report.Host = "A"; return nil }, "c: Another node calls itself"},
		"no room":             {"a b c", func(World, *Wishes) []*volume.Volume { return []*volume.Volume{other("A B c", 9*gib)} }, "Free some space"},
	} {
		w, wishes := emptyWorld(c.nodes), Wishes{}
		all := c.change(w, &wishes)
		members, err := Place(newVolume("data"), w, all, wishes)
		if got := fmt.Sprint(layoutOf(members), " ", err); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %q", name, got, c.want)
		}
	}
}

func TestOnlyAMajorityProvesThatAVolumeIsUnused(t *testing.T) {
	s := newScene("d")
	s.v.Phase = volume.Creating
	s.kill("a")
	if !s.w.IsUnused(s.v) {
		t.Error("two members know that it is new, and are not believed")
	}
	clear(s.w["b"].Report.Copies)
	clear(s.w["c"].Report.Copies)
	s.w["d"].Report = nil
	if s.w.IsUnused(s.v) {
		t.Error("it may have moved to the silent nodes")
	}
	s = newScene("")
	s.v.Phase = volume.Creating
	s.kill("a")
	s.kill("b")
	if s.w.IsUnused(s.v) {
		t.Error("the two silent members may have recorded that it is ready")
	}
}
