package rows

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/pair"
)

type span = pair.Span

// onPairs makes a step of what is done to a pair. Of three nodes it is done to all pairs, or to
// those that are named: "cut AB" is one line, "cut A" both of A's.
func onPairs(do func(*run, *pair.Pair) error) func(*run, []string) (string, error) {
	return func(r *run, args []string) (string, error) {
		pairs := r.c.Among(labels(args))
		if len(pairs) == 0 {
			return "", fmt.Errorf("no nodes %v", args)
		}
		for _, p := range pairs {
			if err := do(r, p); err != nil {
				return "", err
			}
		}
		return "", nil
	}
}

var unlinked = onPairs(func(_ *run, p *pair.Pair) error {
	return p.Await(settleLimit, "loss of the peer", func(a, b pair.State) bool { return !a.Linked() && !b.Linked() })
})

// pairSteps concern all nodes or what is between them.
var pairSteps = map[string]func(*run, []string) (string, error){
	// linked waits for a connection.
	"linked": onPairs(func(_ *run, p *pair.Pair) error {
		return p.Await(settleLimit, "connection", func(a, b pair.State) bool { return a.Linked() && b.Linked() })
	}),
	// unlinked waits until both know that there is none.
	"unlinked": unlinked,
	// insync waits for equal disks.
	"insync":  onPairs(func(_ *run, p *pair.Pair) error { return p.InSync(60 * time.Second) }),
	"arrived": onPairs((*run).arrived),
	"cut":     onPairs(func(_ *run, p *pair.Pair) error { p.Cut(); return nil }),
	"mend":    onPairs(func(_ *run, p *pair.Pair) error { p.Reconnect(); return nil }),
	"churned": (*run).churned,
	// unmarked waits until no node has a bit toward the other. Three kernels keep some for good.
	"unmarked": onPairs(func(_ *run, p *pair.Pair) error {
		if p.Name == pair.Names3[0] {
			return nil
		}
		return p.Await(settleLimit/4, "empty bitmaps", func(_, _ pair.State) bool {
			a, errA := p.A.Marked()
			b, errB := p.B.Marked()
			return errA == nil && errB == nil && a+b == 0
		})
	}),
	// slow MBIT limits the rate of the link between the nodes, until the link is repaired.
	"slow": func(r *run, args []string) (string, error) {
		mbit, err := strconv.Atoi(args[0])
		if err == nil {
			r.p.Slow(mbit)
		}
		return "", err
	},
	// proxy: the nodes talk through something that can be cut.
	"proxy": func(r *run, _ []string) (_ string, err error) { r.proxy, err = r.p.Through(); return "", err },
	// chop FIRST STEP COUNT: the connection breaks after FIRST bytes, the next one after
	// FIRST+STEP, COUNT times in all.
	"chop": (*run).chop,
	// chopped waits until that is over.
	"chopped": (*run).chopped,
	// joined waits for I/O in the background and says how it ended.
	"joined": (*run).joined,
	// loaded waits for the loads to end well.
	"loaded": func(r *run, _ []string) (string, error) {
		for _, l := range r.loads {
			if status := l.Wait(120 * time.Second); status != 0 {
				return "", fmt.Errorf("fio: status %d: %s", status, l.Log())
			}
		}
		r.loads = nil
		return "", nil
	},
	// grown BYTES waits until all volumes have that size.
	"grown": func(r *run, args []string) (string, error) {
		return onPairs(func(_ *run, p *pair.Pair) error { return p.AwaitSize(settleLimit, args[0]) })(r, args[1:])
	},
	// second-insync waits for equal disks of volumes 1.
	"second-insync": func(r *run, _ []string) (string, error) {
		return "", r.p.AwaitSecond(60*time.Second, "second volumes in sync", func(a, b pair.State) bool { return a.InSync() && b.InSync() })
	},
	// same-data compares all of the lower disks.
	"same-data": (*run).sameData,
}

// nodeSteps concern one node and are no admin commands.
var nodeSteps map[string]func(*run, *pair.Node, []string) (string, error)

func init() {
	nodeSteps = map[string]func(*run, *pair.Node, []string) (string, error){
		"write":   (*run).write,
		"write&":  (*run).writeBehind,
		"read":    (*run).read,
		"discard": (*run).discard,
		"zero":    (*run).zero,
		"flush":   (*run).flush,
		"churn":   (*run).churn,
		"seal":    (*run).seal,
		"unseal":  (*run).unseal,
		// marked KIB: so much has to be out of sync.
		"marked": func(_ *run, n *pair.Node, args []string) (string, error) {
			kib, err := n.Marked()
			if err == nil && fmt.Sprint(kib) != args[0] {
				err = fmt.Errorf("%d KiB are out of sync", kib)
			}
			return "", err
		},
		// cleared is like unmarked, but looks only at the bits of this node.
		"cleared": func(r *run, n *pair.Node, _ []string) (string, error) {
			if r.p.Name == pair.Names3[0] {
				return "", nil
			}
			return "", n.Await(settleLimit/4, "has an empty bitmap", func(pair.State) bool {
				kib, err := n.Marked()
				return err == nil && kib == 0
			})
		},
		// quorum says whether the node has it.
		"quorum": func(_ *run, n *pair.Node, _ []string) (string, error) { return n.Quorum() },
		// run-by kernel|urbd: what runs the node, which is down, from now on.
		"run-by": func(r *run, n *pair.Node, args []string) (string, error) { return "", r.c.RunBy(n, args[0]) },
		// poke OFFSET LENGTH changes the lower disk behind DRBD's back.
		"poke": (*run).poke,
		// load MIB: fio writes at random and verifies, in the background.
		"load": (*run).load,
		// is CONN|CONN...: wait until the node's cs is one of these.
		"is": (*run).is,
		// disk-is, peer-is STATE: wait until the (peer's) disk is.
		"disk-is": (*run).diskIs,
		// net, disk, sync OPTION...: change options for the next connect, attach.
		"net": func(_ *run, n *pair.Node, args []string) (string, error) {
			n.Net = override(n.Net, args)
			return "", nil
		},
		"attr": func(_ *run, n *pair.Node, args []string) (string, error) {
			n.Attr = override(n.Attr, args)
			return "", nil
		},
		"sync": func(_ *run, n *pair.Node, args []string) (string, error) {
			n.Sync = override(n.Sync, args)
			return "", nil
		},
		// gi CURRENT BITMAP HISTORY0 HISTORY1 [FLAG...]: the generation in the meta data.
		"gi": (*run).setGeneration,
		// bits FROM LENGTH: out of sync in the meta data.
		"bits": func(r *run, n *pair.Node, args []string) (string, error) {
			s, err := parseSpan(args)
			if err != nil {
				return "", err
			}
			return "", n.MarkOutOfSync(s)
		},
		// crash: power fails. The peer hears nothing more; the disk keeps what it has.
		"crash": (*run).crash,
		// keep, restore: an image of the lower disk.
		"keep": func(r *run, n *pair.Node, _ []string) (_ string, err error) {
			r.images[n], err = n.Keep()
			return "", err
		},
		"restore": func(r *run, n *pair.Node, _ []string) (string, error) {
			return "", n.Restore(r.images[n])
		},
		// fail all|writes|none: the lower disk.
		"fail": func(_ *run, n *pair.Node, args []string) (string, error) { return "", n.FailDisk(args[0]) },
		// hang, unhang: the node does nothing for a while.
		"hang":   func(_ *run, n *pair.Node, _ []string) (string, error) { return "", n.Hang() },
		"unhang": func(_ *run, n *pair.Node, _ []string) (string, error) { n.Revive(); return "", nil },
		// size BYTES: of the lower disk, from the next attach or resize on.
		"size": func(_ *run, n *pair.Node, args []string) (string, error) {
			b, err := parseBytes(args[0])
			if err != nil {
				return "", err
			}
			return "", n.SetSize(b)
		},
		// second: a volume 1, to be resynchronised after volume 0. second COMMAND...: about it.
		"second": (*run).second,
		// second-is CONN|CONN...: wait until cs of volume 1 is one of these.
		"second-is": func(r *run, n *pair.Node, args []string) (string, error) {
			want := strings.Split(args[0], "|")
			return "", r.p.AwaitSecond(settleLimit, n.Label+" second "+args[0], func(a, b pair.State) bool {
				return slices.Contains(want, [2]pair.State{a, b}[n.ID].Conn)
			})
		},
		// try COMMAND...: it may be refused.
		"try": func(r *run, n *pair.Node, args []string) (string, error) {
			_, err := n.Admin(args[0], args[1:]...)
			return "", err
		},
		// hold, release: an application has the device open.
		"hold": func(r *run, n *pair.Node, _ []string) (string, error) {
			f, err := os.OpenFile(n.Device(), os.O_RDWR, 0)
			if err == nil {
				r.held = append(r.held, f)
			}
			return "", err
		},
		"release": func(r *run, _ *pair.Node, _ []string) (string, error) { return "", r.release() },
		// capacity says how many bytes the volume has.
		"capacity": func(_ *run, n *pair.Node, _ []string) (string, error) {
			size, err := n.Capacity()
			return fmt.Sprint(size), err
		},
		// storm OFFSET LENGTH COUNT: writes that overlap each other, and those of the
		// other node.
		"storm": (*run).storm,
		// tools: drbdmeta and urbdmeta find the same in the node's meta data and restore
		// it to the same bytes. The node is down.
		"tools": func(_ *run, n *pair.Node, _ []string) (string, error) { return "", n.CompareTools() },
		// create-md [OPTION...]: new meta data.
		"create-md": func(_ *run, n *pair.Node, args []string) (string, error) { return "", n.CreateMD(args...) },
		// clear-unknown-flags: urbd has to refuse the node's meta data, and is then told to take them. The node is down.
		"clear-unknown-flags": func(_ *run, n *pair.Node, _ []string) (string, error) { return "", n.ClearUnknownFlags() },
		// tls: the connection, which is new, is to be encrypted.
		"tls": func(_ *run, n *pair.Node, _ []string) (string, error) { return "", n.Encrypt() },
		// encrypts: the kernel does so for the node's streams.
		"encrypts": func(_ *run, n *pair.Node, _ []string) (string, error) { return "", n.Encrypts() },
		"sleep": func(_ *run, _ *pair.Node, _ []string) (string, error) {
			return "", fmt.Errorf("await something instead")
		},
	}
}

// override replaces options by others of the same name.
func override(options, by []string) []string {
	for _, o := range by {
		name, _, _ := strings.Cut(o, "=")
		options = slices.DeleteFunc(options, func(old string) bool { return strings.HasPrefix(old, name+"=") })
	}
	return append(options, by...)
}

func (r *run) is(n *pair.Node, args []string) (string, error) {
	want := strings.Split(args[0], "|")
	return "", n.Await(settleLimit, args[0], func(s pair.State) bool { return slices.Contains(want, s.Conn) })
}

func (r *run) diskIs(n *pair.Node, args []string) (string, error) {
	return "", n.Await(settleLimit, "disk "+args[0], func(s pair.State) bool { return s.Disk == args[0] })
}

func (r *run) setGeneration(n *pair.Node, args []string) (string, error) {
	if len(args) < 4 {
		return "", fmt.Errorf("gi wants four UUIDs")
	}
	g := pair.Generation{Flags: args[4:]}
	for i := range g.UUIDs {
		u, err := r.names.parse(args[i])
		if err != nil {
			return "", err
		}
		g.UUIDs[i] = u
	}
	return "", n.SetGeneration(g)
}

// crash is a node whose power fails: what is on its disk now is what the next attach
// finds. The peer hears nothing more of it.
func (r *run) crash(n *pair.Node, _ []string) (string, error) {
	for _, p := range r.c.Among(n.Label) {
		p.Cut()
		defer p.Reconnect()
	}
	image, err := n.Keep()
	if err != nil {
		return "", err
	}
	if err := n.ForceDown(); err != nil {
		return "", err
	}
	if err := n.Restore(image); err != nil {
		return "", err
	}
	return unlinked(r, []string{n.Label})
}

func (r *run) load(n *pair.Node, args []string) (string, error) {
	r.loads = append(r.loads, n.StartFio(fmt.Sprintf("fio-%s-%d", r.row.Name, r.step), lab.Fio{
		Target: n.Device(), Size: args[0], Depth: 16, Seed: int(r.seed&0xffff) + r.step,
		Extra: append([]string{"--bsrange=4k-64k"}, args[1:]...)}))
	return "", nil
}

// second is a command about volume 1; without words it makes it.
func (r *run) second(n *pair.Node, args []string) (string, error) {
	if len(args) == 0 {

		return "", n.AddSecond()
	}
	return r.on(n.Second, args[0], args[1:])
}

func (r *run) release() (err error) {
	for _, f := range r.held {
		err = errors.Join(err, f.Close())
	}
	r.held = nil
	return err
}

func (r *run) chop(args []string) (string, error) {
	var v [3]uint64
	for i := range v {
		var err error
		if v[i], err = parseBytes(args[i]); err != nil {
			return "", err
		}
	}
	var cuts []int64
	for i := range v[2] {
		cuts = append(cuts, int64(v[0]+i*v[1]))
	}
	r.cuts = r.proxy.Cut(cuts)
	return "", nil
}

// chopped waits until the last cut was made. The nodes are stuck if one is long in coming.
func (r *run) chopped(_ []string) (string, error) {
	for left := r.proxy.Left(); ; left = r.proxy.Left() {
		select {
		case <-r.cuts:
			return "", nil
		case <-time.After(lab.Scale(settleLimit)):
		}
		if now := r.proxy.Left(); now == left && now > 0 {
			s, err := r.p.States()
			return "", fmt.Errorf("stuck, %d cuts to come: A %v, B %v, %v", now, s[0], s[1], err)
		}
	}
}
