package pair

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Cluster is two or three nodes, each two of which are a pair.
type Cluster struct {
	Name  string // a letter for each node: k is kernel DRBD 8.4, 9 is kernel DRBD 9, u is urbd
	Nodes []*Node
	Pairs []*Pair // AB, AC, BC
}

// Names3 are the clusters of three nodes. The first one is the reference.
var Names3 = []string{"999", "9u9", "9uu", "u99", "uu9"}

// NewCluster makes the cluster called name from the nodes of l and starts its daemons.
// Clusters of one lab have different numbers.
func NewCluster(l *lab.Lab, name string, number int) *Cluster {
	c := &Cluster{Name: name}
	for i := range name {
		n := &Node{member: &member{Node: l.Node(hostOf(name, i)), Label: "ABC"[i : i+1], ID: i,
			Minor: minorStep*number + i, port: 7700 + number, format: "v08", asking: new(sync.Mutex)}}
		if c.Nine() {
			n.format = "v09"
		}
		n.lower = n.Disk(0)
		n.runBy(name[i])
		for _, o := range c.Nodes {
			c.Pairs = append(c.Pairs, &Pair{Name: name, A: o.meet(n), B: n.meet(o)})
		}
		c.Nodes = append(c.Nodes, n)
	}
	if len(c.Pairs) == 1 {
		c.Pairs[0].seconds()
	}
	c.Defaults()
	for _, n := range c.Nodes {
		n.StartDaemon()
	}
	return c
}

// Nine tells whether the nodes speak DRBD 9's dialect.
func (c *Cluster) Nine() bool { return nine(c.Name) }

func nine(name string) bool { return len(name) > 2 || strings.Contains(name, "9") }

// Defaults sets the options that tests want.
func (c *Cluster) Defaults() {
	for _, p := range c.Pairs {
		p.Defaults()
	}
}

// Among returns the pairs of the nodes with these labels; of one node, the pairs that it is in.
func (c *Cluster) Among(labels string) (some []*Pair) {
	for _, p := range c.Pairs {
		a, b := strings.Contains(labels, p.A.Label), strings.Contains(labels, p.B.Label)
		if a && b || len(labels) == 1 && (a || b) {
			some = append(some, p)
		}
	}
	return some
}

// Each does something on all nodes at once.
func (c *Cluster) Each(do func(*Node) error) error { return each(c.Nodes, do) }

func each(nodes []*Node, do func(*Node) error) error {
	var all sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		all.Go(func() { errs[i] = do(n) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Settle waits until nothing is under way between the nodes any more and returns the states
// of each pair then; ok is false if that took longer than limit.
func (c *Cluster) Settle(limit time.Duration) (s [][2]State, ok bool, err error) {
	// No state shows that a Primary has yet to tell its peers who has its writes, or that
	// two Secondaries are about to compare: three nodes are watched for longer.
	calm := time.Duration(len(c.Nodes)-2) * time.Second
	var since time.Time
	for end := time.Now().Add(lab.Scale(limit)); ; time.Sleep(pollEvery + calm/4) {
		last := s
		s, ok = make([][2]State, len(c.Pairs)), true
		for i, p := range c.Pairs {
			if s[i], err = p.States(); err != nil {
				return s, false, err
			}
			ok = ok && p.settled(s[i][0], s[i][1])
		}
		switch {
		case time.Now().After(end):
			return s, false, nil
		case !slices.Equal(s, last):
			since = time.Now()
		case ok && time.Since(since) >= calm:
			return s, true, nil
		}
	}
}

// Down takes all nodes down, whatever state they are in, and has each be run by what the
// cluster's name says. A daemon that cannot go down is replaced, which is an error all the same.
func (c *Cluster) Down() error {
	for _, p := range c.Pairs {
		p.Reconnect()
	}
	return c.Each(func(n *Node) error {
		err := n.ForceDown()
		if err != nil && n.Kind == Urbd {
			err = errors.Join(err, n.Restart())
		}
		n.runBy(c.Name[n.ID])
		return err
	})
}

// Broken tells whether a node is left that could not be taken down.
func (c *Cluster) Broken() bool {
	return slices.ContainsFunc(c.Pairs, func(p *Pair) bool {
		s, err := p.States()
		return err != nil || s[0] != unconfigured || s[1] != unconfigured
	})
}

// RunBy has a node of three, which is down, be run by "kernel" DRBD 9 or by "urbd" from now on,
// with the same disk and address. Three kernel nodes stay what they are: they are the reference.
func (c *Cluster) RunBy(n *Node, what string) error {
	letter, ok := map[string]byte{"kernel": '9', "urbd": 'u'}[what]
	if !ok || len(c.Nodes) < 3 {
		return fmt.Errorf("%s can't be run by %q: say kernel or urbd, in a row with the tag three", n.Label, what)
	}
	if c.Name != Names3[0] {
		n.runBy(letter)
	}
	if n.daemon == nil {
		n.StartDaemon()
	}
	return nil
}
