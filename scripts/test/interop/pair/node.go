package pair

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/series"
	"github.com/urbd/urbd/scripts/lab"
)

// Kind is what runs a node.
type Kind int

const (
	Kernel Kind = iota // the in-tree module, 8.4.11, or that of DRBD 9
	Urbd
)

// Node is a node as it faces one of its peers: states and commands of a connection are about
// that one.
type Node struct {
	*member
	peer *Node
	made []string // options that the connection was made with, nil once they were changed
}

// member is the part of a node that does not depend on the peer that it faces.
type member struct {
	*lab.Node
	Label string // "A", "B" or "C"
	ID    int    // node-id, from 0
	Kind  Kind
	Minor int

	Client bool // it is meant to have no disk

	Volume int   // number of the volume that commands of a minor are about
	Second *Node // the same node as its volume 1; nil in a lab with one disk per node

	Net  []string // options of the connection, "name=value", as for drbdsetup-84 connect
	Attr []string // options of the disk
	Sync []string // options of the resync controller
	Res  []string // options of the resource

	sys    system
	format string  // of its meta data: v08 or v09
	faces  []*Node // one for each peer
	lower  *lab.Disk
	daemon *lab.Proc       // urbd only
	client *netlink.Client // urbd only: to look at its state
	asking *sync.Mutex     // held by who uses client
	port   int             // TCP port of A and B
	Family string          // "ipv4" if ""
	hung   bool
	idle   chan *series.Tool // urbdsetup between two commands; nil: none is kept
	via    string            // address of a proxy that stands for the peer
}

// meet makes o a peer, and returns n as it faces o. n itself faces its first peer.
func (n *Node) meet(o *Node) *Node {
	if n.peer != nil {
		n = &Node{member: n.member}
	}
	n.peer, n.faces = o, append(n.faces, n)
	return n
}

// Faces returns the node as it faces each of the peers with these labels.
func (n *Node) Faces(labels string) (some []*Node) {
	for _, f := range n.faces {
		if strings.Contains(labels, f.peer.Label) {
			some = append(some, f)
		}
	}
	return some
}

// runBy takes a letter of a cluster's name.
func (n *Node) runBy(letter byte) {
	switch letter {
	case 'u':
		n.Kind, n.sys = Urbd, urbd{}
	case '9':
		n.Kind, n.sys = Kernel, kernel9{}
	default:
		n.Kind, n.sys = Kernel, kernel{}
	}
}

// system is what differs between kernel DRBD and urbd.
type system interface {
	// command returns the command lines that do verb; nil if there is no such verb.
	command(n *Node, verb string, args []string) [][]string
	state(n *Node) (State, error)
	generation(n *Node) (Generation, error) // of a kernel without flags
	flags(n *Node) ([]string, error)
	device(n *Node) string
	capacity(n *Node) (uint64, error)
}

// Verbs are the admin commands that every kind of node has.
var Verbs = []string{"new", "attach", "connect", "disconnect", "net-options", "down", "resource-options", "primary", "secondary",
	"detach", "disk-options", "invalidate", "invalidate-remote", "outdate", "new-current-uuid", "verify", "pause-sync",
	"resume-sync", "suspend-io", "resume-io", "resize", "del-minor"}

// Result is what an admin command said.
type Result struct {
	Status int
	Text   string // all output
}

// errNoDisk: a node without disk has no generation.
var errNoDisk = errors.New("no disk")

// codes are DRBD's error numbers in a message: (-2), (102).
var codes = regexp.MustCompile(`\((-?\d+)\) `)

// Code is "ok", or DRBD's number for why not, or "status N".
func (r Result) Code() string {
	if r.Status == 0 {
		return "ok"
	}
	if m := codes.FindStringSubmatch(r.Text); m != nil {
		return m[1]
	}
	return fmt.Sprintf("status %d", r.Status)
}

// Admin runs an admin command in DRBD 8.4's words. What it refused is in the result;
// an error means that it could not be run.
func (n *Node) Admin(verb string, args ...string) (Result, error) {
	lines := n.sys.command(n, verb, args)
	if lines == nil {
		return Result{}, fmt.Errorf("%s: no command %q", n.Label, verb)
	}
	var all Result
	for _, line := range lines {
		o, err := n.execute(line)
		if err != nil {
			return all, fmt.Errorf("%s: %w", n.Label, err)
		}
		all.Text += o.Stderr + o.Stdout
		if o.Status != 0 {
			all.Status = o.Status
			all.Text = strings.Join(line, " ") + ": " + all.Text
			return all, nil
		}
	}
	if k, ok := n.sys.(kernel9); ok && verb == "down" {
		k.awaitFreed(n)
	}
	return all, nil
}

// Do is Admin for what has to succeed.
func (n *Node) Do(verb string, args ...string) error {
	r, err := n.Admin(verb, args...)
	if err == nil && r.Status != 0 {
		err = fmt.Errorf("%s: %s", n.Label, strings.TrimSpace(r.Text))
	}
	return err
}

// State returns the state that the node reports for its volume. A stopped daemon is not asked, because the caller would
// block until it runs again.
func (n *Node) State() (State, error) {
	if n.hung && n.Kind == Urbd {
		return State{Conn: "Stopped"}, nil
	}
	s, err := n.sys.state(n)
	if len(n.faces) > 1 && n.Kind == Kernel && s.Conn == "Connected" && s.Disk == "UpToDate" && s.PeerDisk == "UpToDate" {
		s.OutOfSync = 0 // at times a kernel keeps the bits of a resync toward the third node, also among kernels
	}
	return s, err
}

// Marked is how many KiB the node has out of sync, whatever the disks are.
func (n *Node) Marked() (int64, error) {
	s, err := n.sys.state(n)
	return s.OutOfSync, err
}

// Await waits until ok holds for what the node says.
func (n *Node) Await(limit time.Duration, what string, ok func(State) bool) error {
	p := Pair{A: n, B: n.peer.Faces(n.Label)[0]}
	return p.Await(limit, n.Label+" "+what, func(s, _ State) bool { return ok(s) })
}

var quorumField = regexp.MustCompile(`"quorum": (\w+)`)

// Quorum is what the status of a node of DRBD 9 or urbd says of it: "true" or "false".
func (n *Node) Quorum() (string, error) {
	r, err := n.Admin("status", "--json")
	if err != nil {
		return "", err
	}
	m := quorumField.FindStringSubmatch(r.Text)
	if m == nil {
		return "", fmt.Errorf("%s: the status says nothing of quorum: %s", n.Label, r.Text)
	}
	return m[1], nil
}

// Flags returns the flags of the generation, by v08's names.
func (n *Node) Flags() ([]string, error) {
	all, err := n.sys.flags(n)
	if n.peer.Client { // a kernel keeps no record of it
		all = slices.DeleteFunc(all, func(f string) bool { return f == "connected" })
	}
	return all, err
}

// Generation returns the UUIDs of the data generation.
func (n *Node) Generation() (Generation, error) { return n.sys.generation(n) }

// Device is the path of the block device that applications use.
func (n *Node) Device() string { return n.sys.device(n) }

// Capacity is the size of the volume in bytes.
func (n *Node) Capacity() (uint64, error) { return n.sys.capacity(n) }

// Lower is the lower disk.
func (n *Node) Lower() *lab.Disk { return n.lower }

// linePort is the port of both ends. One kernel has no two resources with the same remote end.
func (n *Node) linePort() int { return n.port + 100*(n.ID+n.peer.ID-1) }

// local and remote are the ends of the connection as drbdsetup takes them.
func (n *Node) local() string {
	if n.Family == "ipv6" {
		return fmt.Sprintf("ipv6:[%s]:%d", n.Addr6(), n.linePort())
	}
	return fmt.Sprintf("ipv4:%s:%d", n.Addr, n.linePort())
}

func (n *Node) remote() string {
	if n.via != "" {
		return "ipv4:" + n.via
	}
	return n.peer.Faces(n.Label)[0].local()
}

// flags makes --name=value of options.
func flags(lists ...[]string) (all []string) {
	for _, list := range lists {
		for _, o := range list {
			all = append(all, "--"+strings.TrimPrefix(o, "--"))
		}
	}
	return all
}

// programs is where the programs under test are: in memory, since loading them over
// the share that they come from would take longer than running them.
const programs = "/tmp/programs"

// LoadPrograms copies the programs under test to where they start fast.
func LoadPrograms(from string) error {
	if err := os.MkdirAll(programs, 0o755); err != nil {
		return err
	}
	for _, path := range []string{from + "/urbd", from + "/urbdsetup", from + "/urbdmeta", "/usr/lib/drbd/drbdsetup-84", "/usr/sbin/drbdsetup", "/usr/sbin/drbdmeta"} {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := os.WriteFile(program(filepath.Base(path)), b, 0o755); err != nil {
			return err
		}
	}
	return agreeToAllHandlers()
}

// agreeToAllHandlers puts a program that always succeeds in the place of urbdadm, through which the
// daemon runs handlers. These nodes have no configuration file, and their kernel peers have
// usermode_helper=disabled. A daemon that can't run its handlers begins no resync.
func agreeToAllHandlers() error {
	if err := os.Symlink("/bin/true", program("urbdadm")); !os.IsExist(err) {
		return err
	}
	return nil
}

func program(name string) string { return programs + "/" + name }
