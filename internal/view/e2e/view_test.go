package e2e

import (
	"bufio"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

//urbd:short
func TestViewKeepsItsInstant(t *testing.T) {
	c := native.New(t, native.Options{})
	volume := promote(t, c, 0)
	write(t, volume, 0, 1, 40*mib)
	onPrimary, onSecondary := openView(t, c.Nodes[0], view.Options{}), openView(t, c.Nodes[1], view.Options{})
	write(t, volume, 512, 2, 1024)
	later := openView(t, c.Nodes[1], view.Options{})
	write(t, volume, 0, 3, 8*mib)
	check(t, volume.Do(native.Trim, 0, 8*mib, make([]byte, 24*mib))) // That is more than a view has memory for.
	check(t, volume.Do(native.Zeroes, 0, 32*mib, make([]byte, mib)))
	write(t, volume, 48*mib, 3, mib)
	for _, v := range []view.View{onPrimary, onSecondary} {
		shows(t, v, 0, 1, 40*mib)
		shows(t, v, 700, 1, 5000)
		shows(t, v, 40*mib, 0, int(v.Volumes()[0].Size())-40*mib)
		if n, isHole, err := v.Volumes()[0].Extent(9*mib, mib); n != mib || isHole || err != nil {
			t.Errorf("what was discarded since: %d bytes, a hole: %v, %v", n, isHole, err)
		}
	}
	shows(t, later, 0, 1, 512)
	shows(t, later, 512, 2, 1024)
	shows(t, later, 1536, 1, mib)

	openView(t, c.Nodes[1], view.Options{})
	openView(t, c.Nodes[1], view.Options{})
	if _, err := tryView(t, c.Nodes[1], view.Options{}); err == nil || !strings.Contains(err.Error(), "4 views open") {
		t.Errorf("a fifth view: %v", err)
	}
}

func TestViewFailsAndTheVolumeGoesOn(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, More: majority, Faults: true, NoTimeouts: true})
	volume, beta := promote(t, c, 0), c.Nodes[1]
	write(t, volume, 0, 1, 48*mib)
	var v view.View
	for _, f := range []struct {
		why   string
		limit int64
		cause func()
	}{
		{"has reached its limit", mib, func() { write(t, volume, 0, 2, 4*mib) }},
		{"replaced", 0, func() { beta.Upgrade() }},
		{"has ended", 0, func() { beta.Kill(); beta.Boot() }},
		{"has become Inconsistent", 0, func() { beta.Run("urbdadm", "invalidate", r0) }},
		{"has become Detaching", 0, func() { beta.Run("urbdadm", "detach", r0); beta.Run("urbdadm", "attach", r0) }},
		{"is being resized", 0, func() { c.Nodes[0].Run("urbdadm", "resize", r0) }},
		{"has waited 2s", 0, func() {
			check(t, beta.Disk(0).Fault().Set(fault.DiskFault{Hang: true}))
			write(t, volume, 0, 3, block) // It ends when the disk is left behind, with the view's read in flight.
			check(t, beta.Disk(0).Fault().Set(fault.DiskFault{}))
		}},
		{"disk of volume 0", 0, func() {
			check(t, beta.Disk(0).Fault().Set(fault.DiskFault{Hang: true}))
			read := make(chan error)
			go func() {
				_, err := v.Volumes()[0].ReadAt(make([]byte, block), 8*mib)
				read <- err
			}()
			written := make(chan error)
			go func() { written <- volume.Do(native.Write, 0, 0, filled(3, block)) }()
			lab.Eventually(t, timeout, "the write is held", func() error {
				if said := beta.Run("urbdsetup", "status", r0, "--statistics", "--verbose"); !strings.Contains(said, "unacked:1") {
					return errors.New(said)
				}
				return nil
			})
			beta.Run("urbdadm", "detach", "--force", r0)
			check(t, <-written)
			if err := <-read; !errors.Is(err, view.ErrBroken) {
				t.Errorf("a read of the hung disk has ended with %v", err)
			}
			check(t, beta.Disk(0).Fault().Set(fault.DiskFault{}))
			beta.Run("urbdadm", "attach", r0)
		}},
		{"has failed a read", 0, func() {
			check(t, beta.Disk(0).Fault().Spoil(0))
			write(t, volume, 0, 3, block)
		}},
	} {
		v = openView(t, beta, view.Options{ScratchLimit: f.limit})
		f.cause()
		fails(t, v, f.why)
		write(t, volume, 0, 4, mib)
		c.InSync()
	}

	beta.Run("urbdadm", "detach", r0)
	if _, err := tryView(t, beta, view.Options{}); err == nil || !strings.Contains(err.Error(), "volume 0 is Diskless") {
		t.Errorf("a view without a disk: %v", err)
	}
}

// An owner that takes no old blocks is like one that was stopped, or whose scratch file hangs.
func TestStoppedOwnerLosesItsView(t *testing.T) {
	c := native.New(t, native.Options{})
	volume := promote(t, c, 0)
	write(t, volume, 0, 1, 48*mib)
	conn, err := net.Dial("unix", c.Nodes[1].Root("/run/urbd/"+protocol.Socket))
	check(t, err)
	defer conn.Close()
	check(t, protocol.SendRequest(conn, protocol.Request{Resource: r0}))
	in := bufio.NewReader(conn)
	_, err = in.ReadSlice('\n')
	check(t, err)
	write(t, volume, 0, 2, 48*mib)
	for {
		f, err := protocol.ReadFrame(in)
		check(t, err)
		if f.Kind == protocol.Broken {
			break
		}
		_, err = in.Discard(int(f.Length))
		check(t, err)
	}
	if s := c.Nodes[0].Status(); !s.Synced() {
		t.Errorf("the peer has suffered: %v", s)
	}
}

func TestChangesAreNotedOrUnknown(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, More: majority})
	volume, beta := promote(t, c, 0), c.Nodes[1]
	next := func(follower, since string, want ...view.Range) (mark string) {
		t.Helper()
		v := openView(t, beta, view.Options{Follower: follower, Since: since, Once: true})
		defer v.Close()
		ranges, isKnown := v.Volumes()[0].Changes()
		if got := slices.Collect(ranges); isKnown != (want != nil) || isKnown && !slices.Equal(got, want) {
			t.Fatalf("the changes are %v, known: %v; want %v", got, isKnown, want)
		}
		return v.Info().Mark
	}
	change := func(at int64) view.Range {
		write(t, volume, at+512, 7, 512)
		return view.Range{Offset: at, Length: block}
	}
	near, far := next("near", ""), next("far", "")
	a := change(mib)
	next("near", near, a) // This view is not stored.
	b := change(2 * mib)
	near = next("near", near, a, b)

	d := change(3 * mib)
	beta.Upgrade()
	e := change(4 * mib) // It may come by a resync.
	c.InSync()
	for _, v := range []view.View{openView(t, beta, view.Options{Follower: "near", Since: near}), openView(t, beta, view.Options{Follower: "far", Since: far})} {
		ranges, isKnown := v.Volumes()[0].Changes()
		if got := slices.Collect(ranges); !isKnown || !covers(got, d) || !covers(got, e) || covers(got, view.Range{Offset: 32 * mib}) {
			t.Fatalf("after an upgrade the changes are %v, known: %v", got, isKnown)
		}
		check(t, v.Close())
	}

	for _, doubt := range []func(){
		func() { beta.Kill(); beta.Boot() },
		func() { beta.Run("urbdadm", "down", r0); beta.Run("urbdadm", "up", r0) },
		func() { beta.Run("urbdadm", "detach", r0); beta.Run("urbdadm", "attach", r0) },
	} {
		near = next("near", "a mark of another node")
		doubt()
		c.InSync()
		next("near", near)
	}
}

func covers(all []view.Range, r view.Range) bool {
	return slices.ContainsFunc(all, func(o view.Range) bool { return o.Offset <= r.Offset && r.End() <= o.End() })
}

func TestOnceRefusesWhatItHasNotKept(t *testing.T) {
	c := native.New(t, native.Options{})
	volume := promote(t, c, 0)
	first := openView(t, c.Nodes[1], view.Options{Follower: "f", Once: true})
	write(t, volume, 0, 1, 16*mib)
	check(t, first.Close())
	v := openView(t, c.Nodes[1], view.Options{Follower: "f", Since: first.Info().Mark, Once: true})
	v.Volumes()[0].Release(8*mib + block)
	write(t, volume, 0, 2, 32*mib)
	shows(t, v, 8*mib+block, 1, 8*mib-block)
	for _, at := range []int64{0, 8 * mib, 16*mib - 512, 20 * mib} {
		if _, err := v.Volumes()[0].ReadAt(make([]byte, block), at); err == nil {
			t.Errorf("offset %d was read", at)
		}
	}
}

func TestGenerationsOrderTheNodes(t *testing.T) {
	for _, o := range []native.Options{{}, {Nodes: threeNodes, More: majority}} {
		t.Run(strings.Join(o.Nodes, "-"), func(t *testing.T) {
			c := native.New(t, o)
			generations := func(i int) view.Generations {
				v := openView(t, c.Nodes[i], view.Options{})
				defer v.Close()
				return v.Volumes()[0].Generations()
			}
			var all []view.Generations
			for round := range 4 {
				i := round % 2
				volume := promote(t, c, i)
				write(t, volume, 0, 1, block)
				all = append(all, generations(1-i))
				c.Nodes[1-i].Run("urbdadm", "down", r0)
				write(t, volume, 0, 2, block)
				if now, before := generations(i), all[round]; now.To(before) != view.Follows || before.To(now) != view.Precedes {
					t.Fatalf("round %d: %x is not after %x", round, now, before)
				}
				c.Nodes[1-i].Run("urbdadm", "up", r0)
				check(t, volume.Close())
				c.InSync()
				c.Nodes[i].Run("urbdadm", "secondary", r0)
			}
			if now := generations(1); now.To(all[0]) != view.Follows {
				t.Errorf("on one disk, %x does not follow %x", now, all[0])
			}
			if now := generations(0); now.To(all[0]) != view.Follows && len(c.Nodes) > 2 {
				t.Errorf("in a cluster, %x does not follow %x", now, all[0])
			}
		})
	}
}
