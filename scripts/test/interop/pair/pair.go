package pair

import (
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Pair is two nodes that are configured for each other.
type Pair struct {
	Name string // of their cluster
	A, B *Node
	cut  bool // nothing gets through
	slow bool
}

// Reference is the pair of two kernel nodes, whose behaviour counts as correct.
const Reference = "kk"

// Names are the pairs there can be.
var Names = []string{"kk", "ku", "uk", "uu"}

// Hosts returns the names of the lab's nodes that the pairs need: those with
// namespaces, and those in the root namespace. Of three each has its own, so that every line
// can be cut: DRBD 9 makes its sockets in the namespace of who adds the path.
func Hosts(names ...string) (spaces, root []string) {
	for _, name := range names {
		for i := range name {
			host := hostOf(name, i)
			if name[i] != 'u' && len(name) == 2 {
				root = append(root, host)
			} else {
				spaces = append(spaces, host)
			}
		}
	}
	return spaces, root
}

func hostOf(name string, i int) string { return name + "-" + "abc"[i:i+1] }

// minorStep is between the first minors of two pairs.
const minorStep = 10

// New makes the pair called name from the nodes of l and starts its daemons. Pairs of
// one lab have different numbers.
func New(l *lab.Lab, name string, number int) *Pair {
	return NewCluster(l, name, number).Pairs[0]
}

// Both are the two nodes.
func (p *Pair) Both() []*Node { return []*Node{p.A, p.B} }

// Defaults sets the options that tests want: timeouts of seconds, a resync that does
// not take its time.
func (p *Pair) Defaults() {
	for _, n := range p.Both() {
		n.Net = []string{"protocol=C", "connect-int=1", "ping-int=1", "ping-timeout=30", "timeout=9", "ko-count=3"}
		n.Attr, n.Res = nil, nil
		n.Sync = []string{"c-plan-ahead=0", "resync-rate=100M"}
		n.Family, n.via, n.Client = "", "", false
	}
}

// Each does something on both nodes at once.
func (p *Pair) Each(do func(*Node) error) error { return each(p.Both(), do) }

// pollEvery is the pause between two polls of the states.
const pollEvery = 100 * time.Millisecond

// States asks both nodes.
func (p *Pair) States() (s [2]State, err error) {
	err = p.Each(func(n *Node) error {
		var err error
		s[slices.Index(p.Both(), n)], err = n.State()
		return err
	})
	return s, err
}

// LateError reports that nodes have not reached the awaited state in time.
type LateError struct {
	What   string
	Limit  time.Duration
	States [2]State
	Err    error // of the last look
}

func (e *LateError) Error() string {
	return fmt.Sprintf("%s: not within %v: %v, and %v, %v", e.What, e.Limit, e.States[0], e.States[1], e.Err)
}

// Await waits until ok holds for what both nodes say.
func (p *Pair) Await(limit time.Duration, what string, ok func(a, b State) bool) error {
	// Polls take CPU time from the nodes, so they get rarer as the wait goes on.
	start := time.Now()
	for end := start.Add(lab.Scale(limit)); ; time.Sleep(pollEvery + min(time.Since(start)/8, time.Second)) {
		s, err := p.States()
		if err == nil && ok(s[0], s[1]) {
			return nil
		}
		if time.Now().After(end) {
			return &LateError{p.A.Label + p.B.Label + " " + what, lab.Scale(limit), s, err}
		}
	}
}

// AwaitSize waits until both volumes have so many bytes.
func (p *Pair) AwaitSize(limit time.Duration, bytes string) error {
	return p.Await(limit, "size "+bytes, func(State, State) bool {
		return p.Each(func(n *Node) error {
			if size, err := n.Capacity(); err != nil || fmt.Sprint(size) != bytes {
				return fmt.Errorf("%s: %d bytes: %w", n.Label, size, err)
			}
			return nil
		}) == nil
	})
}

// InSync waits until both disks are UpToDate and equal.
func (p *Pair) InSync(limit time.Duration) error {
	return p.Await(limit, "in sync", func(a, b State) bool { return a.InSync() && b.InSync() })
}

// settled tells whether two states can stay as they are, together.
func (p *Pair) settled(a, b State) bool {
	switch {
	case !a.Lasting() || !b.Lasting():
		return false
	case p.cut:
		return !a.Linked() && !b.Linked()
	case a.Conn == "WFConnection" && b.Conn == "WFConnection":
		return false // they will find each other
	}
	return a.Linked() == b.Linked() && (!a.Linked() || a.sees(b) && b.sees(a))
}

// sees reports whether s's view of its peer matches the peer's own state.
func (s State) sees(peer State) bool {
	return s.PeerRole == peer.Role && s.PeerDisk == peer.Disk
}

// Down is Cluster.Down for a pair that New has made.
func (p *Pair) Down() error { return (&Cluster{p.Name, p.Both(), []*Pair{p}}).Down() }
