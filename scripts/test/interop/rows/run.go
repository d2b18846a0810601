package rows

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
)

// run is a row on its way through one cluster.
type run struct {
	c     *pair.Cluster
	p     *pair.Pair // A and B
	row   *Row
	names *names
	step  int
	seed  uint64

	touched []span // bytes that steps wrote or discarded
	jobs    []job  // I/O in the background
	loads   []*lab.Proc
	images  map[*pair.Node]*pair.Image
	proxy   *pair.Proxy
	cuts    <-chan struct{}
	held    []*os.File // devices that are open
	app     *churn
}

// Outcome is the result of a row on one pair.
type Outcome struct {
	Pair  string
	Seen  []Seen
	Err   error // the row could not go on
	Took  time.Duration
	Fatal bool // the pair cannot be used any more
}

// Seen is a pair after a step.
type Seen struct {
	Step   string
	Fields []Field
}

// Field is one thing that is compared.
type Field struct{ Name, Value string }

// settledField is there, "no", if the pair did not come to rest after a step.
const settledField = "settled"

// settleLimit is for how long a step may have consequences (scaled).
const settleLimit = 40 * time.Second

// Run takes c through a row and leaves it as it found it: down, disks wiped at the
// next row.
func Run(c *pair.Cluster, row *Row) (out Outcome) {
	start := time.Now()
	r := &run{c: c, p: c.Pairs[0], row: row, names: newNames(), seed: seedOf(row.Name), images: map[*pair.Node]*pair.Image{}}
	out.Pair = c.Name
	defer func() {
		if x := recover(); x != nil {
			out.Err = fmt.Errorf("%s: %v", r.where(), x)
		}
		if err := r.cleanUp(); err != nil {
			out.Fatal = true
			if out.Err == nil {
				out.Err = fmt.Errorf("clean up: %w", err)
			}
		}
		out.Took = time.Since(start)
	}()
	out.Err = r.begin()
	if out.Err != nil {
		return out
	}
	for i := range row.Steps {
		r.step = i
		s := &row.Steps[i]
		said, err := r.do(s.Words)
		if err != nil {
			out.Err = fmt.Errorf("%s: %w", r.where(), err)
			return out
		}
		if !s.Compare && said == "hangs" {
			out.Err = fmt.Errorf("%s: it hangs", r.where())
			return out
		}
		if !s.Compare {
			continue
		}
		if s.Deaf {
			said = ""
		}
		seen, err := r.look(s.Line, said)
		if err != nil {
			out.Err = fmt.Errorf("%s: %w", r.where(), err)
			return out
		}
		out.Seen = append(out.Seen, seen)
	}
	return out
}

func (r *run) where() string {
	if r.step < len(r.row.Steps) {
		return fmt.Sprintf("%s: step %d, %s", r.p.Name, r.step+1, r.row.Steps[r.step].Line)
	}
	return r.p.Name
}

// seedOf makes what a row writes its own, and the same on every pair.
func seedOf(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// begin wipes the disks and sets the options of the row.
func (r *run) begin() error {
	r.c.Defaults()
	for _, o := range r.row.Options {
		for _, n := range r.c.Nodes {
			words := o.Words[1:]
			if who.MatchString(words[0]) {
				if !strings.Contains(words[0], n.Label) {
					continue
				}
				words = words[1:]
			}
			switch o.Words[0] {
			case "net":
				n.Net = override(n.Net, words)
			case "disk":
				n.Attr = override(n.Attr, words)
			case "sync":
				n.Sync = override(n.Sync, words)
			case "res":
				n.Res = override(n.Res, words)
			case "client":
				n.Client = true
			case "family":
				n.Family = words[0]
			}
		}
	}
	return r.c.Each((*pair.Node).Wipe)
}

// do carries out one step and returns what there is to compare of what it said.
func (r *run) do(words []string) (string, error) {
	if !who.MatchString(words[0]) {
		return pairSteps[words[0]](r, words[1:])
	}
	own, peers, _ := strings.Cut(words[0], ":")
	nodes := r.nodes(own)
	said, errs := make([]string, len(nodes)), make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			defer func() {
				if x := recover(); x != nil {
					errs[i] = fmt.Errorf("%v", x)
				}
			}()
			said[i], errs[i] = r.toward(n, peers, words[1], words[2:])
		})
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return "", err
		}
	}
	return strings.Join(said, " "), nil
}

// who are the nodes that a step is for, and the peer that it is about.
var who = regexp.MustCompile(`^[ABC]+(:[ABC])?$`)

const everybody = "ABC"

// labels are the nodes that a step of the whole cluster is limited to.
func labels(args []string) string { return cmp.Or(strings.Join(args, ""), everybody) }

func (r *run) nodes(labels string) []*pair.Node {
	return slices.DeleteFunc(slices.Clone(r.c.Nodes), func(n *pair.Node) bool { return !strings.Contains(labels, n.Label) })
}

// ofEveryPeer are the steps that are about all peers unless one is named. Others are about the first.
var ofEveryPeer = []string{"connect", "disconnect", "net-options", "is"}

// toward carries out a step of one node for the peers that it is about.
func (r *run) toward(n *pair.Node, peer, verb string, args []string) (string, error) {
	if peer == "" && !slices.Contains(ofEveryPeer, verb) {
		return r.on(n, verb, args)
	}
	var all []string
	for _, f := range n.Faces(cmp.Or(peer, everybody)) {
		said, err := r.on(f, verb, args)
		if err != nil {
			return "", err
		}
		all = append(all, said)
	}
	return strings.Join(all, " "), nil
}

// on carries out a step of one node: one of nodeSteps, or else an admin command.
func (r *run) on(n *pair.Node, verb string, args []string) (string, error) {
	if step := nodeSteps[verb]; step != nil {
		return step(r, n, args)
	}
	if verb == "attach" && n.Client {
		return "", nil
	}
	res, err := n.Admin(verb, args...)
	if err == nil && res.Status != 0 && !r.row.Steps[r.step].Compare {
		err = fmt.Errorf("%s %s", n.Label, strings.TrimSpace(res.Text))
	}
	return res.Code(), err
}

// look waits until nothing is under way and notes what the nodes say.
func (r *run) look(line, said string) (Seen, error) {
	states, ok, err := r.c.Settle(settleLimit)
	if err != nil {
		return Seen{}, err
	}
	seen := Seen{Step: line, Fields: []Field{{"said", said}}}
	if !ok {
		seen.Fields = append(seen.Fields, Field{settledField, "no"})
	}
	for k, p := range r.c.Pairs {
		if r.row.Has("apart") {
			states[k] = apart(states[k])
		}
		for i, n := range p.Both() {
			label := n.Label
			if len(r.c.Pairs) > 1 {
				label += ":" + p.Both()[1-i].Label
				states[k][i] = ofThree(states[k][i])
			}
			f, err := r.fields(label, n, states[k][i])
			if err != nil {
				return seen, err
			}
			seen.Fields = append(seen.Fields, f...)
		}
	}
	return seen, nil
}

// apart treats the two states of nodes that have refused each other as equal. A node whose connection breaks before it
// has seen the reason itself keeps trying to connect.
func apart(s [2]pair.State) [2]pair.State {
	if s[0].Conn == "StandAlone" && s[1].Conn == "WFConnection" || s[0].Conn == "WFConnection" && s[1].Conn == "StandAlone" {
		s[0].Conn, s[1].Conn = "StandAlone", "StandAlone"
	}
	return s
}

// ofThree leaves out what only a kernel learns by way of a third node: that a peer which is away has
// become Outdated, and which blocks its own Outdated disk lacks.
func ofThree(s pair.State) pair.State {
	if !s.Linked() && s.PeerDisk == "Outdated" {
		s.PeerDisk = "DUnknown"
	}
	if s.Disk == "Outdated" {
		s.OutOfSync = 0
	}
	return s
}

// fields is everything that is compared of a node.
func (r *run) fields(label string, n *pair.Node, s pair.State) (f []Field, err error) {
	add := func(name, value string) { f = append(f, Field{label + " " + name, value}) }
	add("state", s.String())
	if s.Disk != "" && s.Disk != "Diskless" && !r.c.Nine() { // DRBD 9 begins a generation where nobody lacks anything
		g, err := n.Generation()
		if err != nil {
			return nil, err
		}
		if r.row.Has("history") {
			g.UUIDs[2], g.UUIDs[3] = 0, 0
		}
		if !r.row.Has("anyuuid") {
			add("uuids", r.names.generation(g))
		}
	}
	if s.Disk != "" && s.Disk != "Diskless" && r.step == len(r.row.Steps)-1 { // it takes a process
		flags, err := n.Flags()
		if err != nil {
			return nil, err
		}
		// 8.4 leaves MDF_CRASHED_PRIMARY on disk until its next change of state.
		flags = slices.DeleteFunc(flags, func(f string) bool { return f == "crashed" })
		add("flags", strings.Join(flags, ","))
	}
	sum, err := n.Digest(r.touched)
	add("data", sum)
	return f, err
}

// cleanUp takes the pair down, whatever the row left.
func (r *run) cleanUp() error {
	for _, l := range r.loads {
		l.End()
	}
	r.churned(nil) // only a row that has failed leaves it running
	r.release()
	for _, n := range r.c.Nodes {
		n.Revive()
	}
	if r.proxy != nil {
		defer r.proxy.Close()
	}
	err := r.c.Down()
	for _, j := range r.jobs {
		if e := j.wait(20 * time.Second); e != nil && err == nil {
			err = e
		}
	}
	return err
}
