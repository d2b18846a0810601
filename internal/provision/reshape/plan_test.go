package reshape

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/forecast"
)

// machine is the dumb model of a node. It knows what each step does, and nothing of stages.
type machine struct {
	dead     bool
	file     map[string]string // The disks by node. It is nil without a file.
	running  map[string]string // The file at the last adjust. It is nil while the resource is down.
	attached string
	good     bool
	hasMeta  map[string]bool // The disks that can be attached.
	excluded bool            // It has left a Primary in order.
}

// world is the machines of a cluster, and the wanted nodes.
type world struct {
	machines   map[string]*machine
	voters     map[string]bool // The disks that have been met and not forgotten.
	primary    string
	redundancy forecast.Rule
	quorum     forecast.Rule
	wish       map[string]string
}

var seeds = flag.Uint64("seeds", 2000, "how many clusters TestPlan_AnyPrefix changes")

var names = []string{"a", "b", "c", "d", "e", "f"}

func drawLayout(r *rand.Rand, may func(string) bool) map[string]string {
	for {
		layout, disks := map[string]string{}, 0
		for _, name := range names {
			if may(name) && r.IntN(3) > 0 {
				layout[name] = []string{"sdb", "sdb", "sdc", ""}[r.IntN(4)]
				disks += min(len(layout[name]), 1)
			}
		}
		if disks >= 2 {
			return layout
		}
	}
}

func drawWorld(r *rand.Rand) *world {
	w := &world{machines: map[string]*machine{}, voters: map[string]bool{}, quorum: []forecast.Rule{forecast.Majority, forecast.Majority, forecast.Off, 2}[r.IntN(4)],
		redundancy: []forecast.Rule{forecast.Off, forecast.Off, forecast.Majority, 2}[r.IntN(4)]}
	layout, deaths := drawLayout(r, func(string) bool { return true }), 0
	for _, name := range names {
		m := &machine{hasMeta: map[string]bool{}}
		w.machines[name] = m
		disk, isMember := layout[name]
		if !isMember {
			continue
		}
		m.file, w.voters[name] = maps.Clone(layout), disk != ""
		switch fate := r.IntN(12); {
		case fate == 0 && deaths < 2:
			m.dead, deaths = true, deaths+1
		case fate == 1: // It is down.
			m.hasMeta[disk] = true
		case fate == 2: // Its disk has died.
			m.running = maps.Clone(layout)
		case fate == 3: // It was installed anew.
			m.file = nil
		default:
			m.running, m.attached, m.good, m.hasMeta[disk] = maps.Clone(layout), disk, disk != "", true
			if w.primary == "" && r.IntN(2) == 0 {
				w.primary = name
			}
		}
	}
	w.drawWish(r)
	return w
}

func (w *world) drawWish(r *rand.Rand) {
	w.wish = drawLayout(r, func(name string) bool { return !w.machines[name].dead })
	if _, stays := w.wish[w.primary]; w.primary != "" && !stays {
		w.wish[w.primary] = ""
	}
}

// diskOf is what a node is meant to have: by its own daemon, its own file, or the files of the others.
func (w *world) diskOf(name string) (disk string, isMember bool) {
	for _, other := range names {
		if m := w.machines[other]; !m.dead {
			for _, layout := range []map[string]string{m.running, m.file} {
				if d, ok := layout[name]; ok {
					disk, isMember = d, true
				}
			}
		}
	}
	switch m := w.machines[name]; {
	case m.attached != "" || m.running != nil && m.running[name] == "":
		return m.attached, isMember
	case m.file != nil && !m.dead:
		return m.file[name], isMember
	}
	return disk, isMember
}

func (w *world) copies() (n int) {
	for _, m := range w.machines {
		if m.good {
			n++
		}
	}
	return n
}

func (w *world) hasQuorum() bool {
	var votes []forecast.Node
	for _, name := range names {
		m := w.machines[name]
		disk, isMember := w.diskOf(name)
		switch {
		case m.good:
			votes = append(votes, forecast.UpToDate)
		case m.running != nil && m.running[name] != "":
			votes = append(votes, forecast.Present)
		case m.running != nil:
			votes = append(votes, forecast.Client)
		case w.voters[name] && m.excluded:
			votes = append(votes, forecast.Excluded)
		case disk != "":
			votes = append(votes, forecast.Lost)
		case isMember:
			votes = append(votes, forecast.AbsentClient)
		}
	}
	return forecast.KeepsQuorum(votes, w.quorum, w.redundancy)
}

func (w *world) observe() *Cluster {
	c := &Cluster{Resource: "r", Quorum: w.quorum, Redundancy: w.redundancy, HasQuorum: w.hasQuorum()}
	for _, name := range names {
		m := w.machines[name]
		n := Node{Name: name, Reachable: !m.dead, Configured: m.file != nil && !m.dead, Present: m.running != nil, Primary: name == w.primary, Good: m.good}
		n.Disk, n.Member = w.diskOf(name)
		n.WantedDisk, n.Wanted = w.wish[name]
		n.Blank = n.WantedDisk != "" && n.WantedDisk != m.attached && (n.WantedDisk != n.Disk || !n.Configured || !m.hasMeta[n.Disk])
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

// do carries a step out, and says why it could not be done.
func (w *world) do(s Step, layout Layout) error {
	m := w.machines[s.Node]
	if m != nil && m.dead {
		return fmt.Errorf("%s is dead", s.Node)
	}
	switch s.Action {
	case Prepare:
		if i := slices.IndexFunc(layout, func(m Member) bool { return m.Name == s.Node }); layout[i].Disk != "" {
			m.hasMeta[layout[i].Disk] = true
		}
	case Configure:
		m.file = map[string]string{}
		for _, member := range layout {
			m.file[member.Name] = member.Disk
		}
	case Adjust:
		m.running, m.excluded = maps.Clone(m.file), false
		if disk := m.file[s.Node]; disk != m.attached && !s.SkipDisk {
			if disk != "" && !m.hasMeta[disk] {
				return fmt.Errorf("%s has no meta data", disk)
			}
			m.attached, m.good = disk, false
		}
		w.voters[s.Node] = m.file[s.Node] != ""
	case Retire:
		*m = machine{hasMeta: map[string]bool{}, excluded: m.excluded || m.running != nil && w.primary != ""}
	case Await:
		for _, name := range s.Connected {
			if m := w.machines[name]; m.running == nil || slices.Contains(s.Good, name) && (m.attached == "" || w.copies() == 0) {
				return fmt.Errorf("the wait for %s would not end", name)
			}
		}
		for _, name := range s.Good {
			w.machines[name].good = true
		}
	case Forget:
		maps.DeleteFunc(w.voters, func(name string, _ bool) bool { _, stays := m.file[name]; return !stays })
	}
	return nil
}

// lacksCopy reports whether a disk is still to be added, or to be made good.
func (w *world) lacksCopy() bool {
	return slices.ContainsFunc(names, func(name string) bool { return w.wish[name] != "" && !w.machines[name].good })
}

// play does at most limit steps of a plan, checks the rules of doc.go after each, and reports whether the plan has ended.
func (w *world) play(stages []Stage, limit int) (isDone bool, err error) {
	for _, stage := range stages {
		isInNeed := stage.Change < ReplaceDisk && (w.copies() == 1 || !w.hasQuorum())
		for _, s := range stage.Steps {
			limit--
			if limit < 0 {
				return false, nil
			}
			copies, hadQuorum, lacked := w.copies(), w.hasQuorum(), w.lacksCopy()
			switch err := w.do(s, stage.Layout); {
			case err != nil:
				return false, fmt.Errorf("%+v: %w", s, err)
			case copies > 0 && w.copies() == 0:
				return false, fmt.Errorf("%+v takes the last good copy", s)
			case w.copies() < copies && lacked:
				return false, fmt.Errorf("%+v takes a copy before another one is added", s)
			case hadQuorum && !w.hasQuorum() && !isInNeed:
				return false, fmt.Errorf("%+v costs quorum", s)
			}
		}
	}
	return true, nil
}

func (w *world) checkWish() error {
	for name, m := range w.machines {
		disk, isWanted := w.wish[name]
		switch {
		case m.dead:
		case !isWanted && (m.file != nil || m.running != nil):
			return fmt.Errorf("%s is left", name)
		case isWanted && (!maps.Equal(m.file, w.wish) || !maps.Equal(m.running, w.wish) || m.attached != disk || w.copies() > 0 && m.good != (disk != "")):
			return fmt.Errorf("%s has %+v", name, *m)
		}
	}
	return nil
}

// No prefix of a plan costs the last copy, or quorum except in a rescue, and after any prefix a new plan does the rest.
func TestPlan_AnyPrefix(t *testing.T) {
	seen := map[Change]int{}
	for seed := range *seeds {
		r := rand.New(rand.NewPCG(seed, 0))
		w := drawWorld(r)
		for wasAccepted, isDone := false, false; !isDone; wasAccepted = true {
			if wasAccepted && r.IntN(8) == 0 {
				w.drawWish(r)
				wasAccepted = false
			}
			now := w.observe()
			stages, err := Plan(now)
			if err != nil && !wasAccepted {
				break
			}
			if err == nil {
				isDone, err = w.play(stages, r.IntN(60))
			}
			if err == nil && isDone {
				err = w.checkWish()
			}
			if err != nil {
				t.Fatalf("seed %d: %v\n%s", seed, err, strings.ReplaceAll(fmt.Sprintf("%+v", *now), "{Name", "\n{Name"))
			}
			for _, s := range stages {
				seen[s.Change]++
			}
		}
	}
	for change := Settle; change <= Leave; change++ {
		if seen[change] < 200 {
			t.Errorf("only %d stages had the change %d", seen[change], change)
		}
	}
}

// clusterOf reads nodes such as "a:sdb>sdc". "-" is no disk, and nothing is no node. The first node is Primary.
func clusterOf(text string) *Cluster {
	c := &Cluster{Resource: "r", Quorum: forecast.Majority, HasQuorum: true, HasRecord: true}
	for i, word := range strings.Fields(text) {
		name, disks, _ := strings.Cut(word, ":")
		now, wanted, _ := strings.Cut(disks, ">")
		n := Node{Name: name, Reachable: true, Member: now != "", Configured: now != "", Present: now != "", Primary: i == 0,
			Disk: strings.Trim(now, "-"), Wanted: wanted != "", WantedDisk: strings.Trim(wanted, "-")}
		n.Good, n.Blank = n.Disk != "", n.WantedDisk != "" && n.WantedDisk != n.Disk
		c.Nodes = append(c.Nodes, n)
	}
	return c
}

func TestPlan_Cases(t *testing.T) {
	lose := func(n *Node) { n.Reachable, n.Configured, n.Present, n.Good = false, false, false, false }
	forced := func(c *Cluster) {
		lose(&c.Nodes[1])
		lose(&c.Nodes[2])
		c.HasRecord, c.Redundancy = false, forecast.Majority
	}
	const replaceB = "a:x>x b:x> c:->- d:>x"
	for _, c := range []struct {
		nodes  string
		change func(*Cluster)
		want   string // The nodes of the stages, or a part of the refusal.
	}{
		{"a:x>x b:x>y c:-> d:>x", func(*Cluster) {}, "[] d b c"},
		{"a:x>- b:x>x c:->x", func(c *Cluster) { c.Grows = true }, "[] c a b"},
		{replaceB, func(c *Cluster) { lose(&c.Nodes[1]) }, "[b] d"},
		{"a:x>y b:x>y c:->-", func(c *Cluster) { c.Nodes[1].Good = false }, "[] b a"},
		{replaceB, func(c *Cluster) { lose(&c.Nodes[1]); c.HasQuorum = false }, "no quorum without b"},
		{replaceB, func(c *Cluster) { lose(&c.Nodes[1]); c.Nodes[0].Good = false }, "no disk with current data without b"},
		{replaceB, func(c *Cluster) { lose(&c.Nodes[1]); c.HasRecord, c.Nodes[0].Primary = false, false }, "whether b has newer data"},
		{replaceB, func(c *Cluster) { lose(&c.Nodes[2]) }, "c cannot be reached, and is to be a node"},
		{replaceB, func(c *Cluster) { c.Nodes[0].Slots = 1 }, "it has 1, and needs 2"},
		{replaceB, func(c *Cluster) { c.Nodes[0].Slots, c.Nodes[0].SlotHolders = 1, []string{"b"}; lose(&c.Nodes[1]) }, "[b] d"},
		{"a:x>x b:x>y c:->-", func(c *Cluster) { c.Redundancy = 2 }, "I/O would stop"},
		{"a:x>x b:x>y c:->x", func(c *Cluster) { c.Redundancy = 2 }, "[] c b"},
		{"a:x>x b:x> c:x> d:>x e:>x", forced, "[b c] d e d e"},
		{"a:x>x b:x>x c:x>x", func(c *Cluster) {
			forced(c)
			c.HasQuorum, c.Nodes[1].Reachable, c.Nodes[2].Reachable = false, true, true
		}, "[] b c b c"},
		{"a:x>x b:x> c:x> d:>x", func(c *Cluster) { forced(c); c.HasQuorum = false }, "no quorum without b and c"},
		{"a:x>x b:x>x c:-> d:>-", func(c *Cluster) { lose(&c.Nodes[1]); lose(&c.Nodes[2]); c.Nodes[1].Reachable = true }, "[c] b d"},
		{"a:x> b:x>x c:->x", func(*Cluster) {}, "it is Primary"},
	} {
		cluster := clusterOf(c.nodes)
		c.change(cluster)
		stages, err := Plan(cluster)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(stages[0].Dropped)
			for _, s := range stages[1:] {
				got += " " + s.Node
			}
		}
		if got != c.want && (err == nil || !strings.Contains(got, c.want)) {
			t.Errorf("%s: %s, want %s", c.nodes, got, c.want)
		}
	}
}
