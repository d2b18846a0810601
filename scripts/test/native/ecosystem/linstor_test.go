package ecosystem

import (
	"encoding/xml"
	"slices"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// What LINSTOR computes for disks of 16 and 24 MiB with seven bitmaps, in KiB.
const (
	smallKiB = 16<<10 - 40
	largeKiB = 24<<10 - 44
)

// A satellite starts: it wants DRBD 9, and learns from xml-help which properties it may pass on.
func TestLINSTOR_Start(t *testing.T) {
	n := cluster(t, native.Options{Nodes: []string{"alpha"}, Down: true}).Nodes[0]
	says(t, n, "\nDRBD_KERNEL_VERSION_CODE=0x09", true, "drbdadm", "--version")
	for command, needed := range map[string]string{"resource-options": "quorum", "peer-device-options": "c-max-rate",
		"new-peer": "allow-two-primaries", "disk-options": "rs-discard-granularity", "new-minor": "block-size"} {
		var help struct {
			Options []struct {
				Name     string   `xml:"name,attr"`
				Type     string   `xml:"type,attr"`
				Min      *int64   `xml:"min"`
				Max      *int64   `xml:"max"`
				Handlers []string `xml:"handler"`
				Symbols  []string `xml:"symbol"`
			} `xml:"option"`
		}
		if err := xml.Unmarshal([]byte(n.Run("drbdsetup", "xml-help", command)), &help); err != nil {
			t.Fatal(command, err)
		}
		var names []string
		for _, o := range help.Options {
			names = append(names, o.Name)
			bounded := o.Min != nil && o.Max != nil
			read := map[string]bool{"boolean": true, "string": true, "handler": o.Handlers != nil, "numeric": bounded, "numeric-or-symbol": bounded && o.Symbols != nil}
			if !read[o.Type] && o.Name != "set-defaults" {
				t.Errorf("%s: LINSTOR can't read %+v", command, o)
			}
		}
		if !slices.Contains(names, needed) {
			t.Errorf("%s lacks %s", command, needed)
		}
	}
}

func TestLINSTOR_Thin(t *testing.T)  { life(t, true) }
func TestLINSTOR_Thick(t *testing.T) { life(t, false) }

// life: a resource is made, gets a client, grows, is held for a snapshot, moves a replica, and goes.
func life(t *testing.T, thin bool) {
	l := newLinstor(t, thin)
	a, b, c := l.create()
	l.sizeIs(smallKiB)
	a.Run("drbdadm", "-vvv", "primary", "--force", "r0")
	write(t, a.Node, minor, 0, "mkfs")
	says(t, a.Node, "open:no", true, "drbdsetup", "status", "r0")
	a.Run("drbdadm", "-vvv", "secondary", "r0")

	c.member = true
	l.adjust()
	says(t, c.Node, "client:yes", true, "drbdsetup", "events2", "all", "--now")
	holds(t, c.Node, minor, 0, "mkfs")
	user, err := native.Dial(c.Socket(minor))
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()

	l.grow(a, 24, largeKiB)
	write(t, c.Node, minor, 20<<20, "grown")
	if thin {
		wipeOldMetaData(t, c)
	}

	for _, step := range [][2]string{{"suspend-io", "user"}, {"resume-io", "no"}} {
		for _, s := range l.members() {
			s.Run("drbdadm", step[0], "r0")
			s.Await(step[0], func(st *native.Status) bool { return st.Suspended == step[1] })
		}
	}

	c.disk = true // toggle-disk, there and back
	c.lower.Grow(24, 0)
	l.createMetaData(c, false)
	l.adjust()
	lab.SameData(t, a.lower, b.lower, largeKiB<<10)
	lab.SameData(t, a.lower, c.lower, largeKiB<<10)
	a.disk = false
	a.Run("drbdsetup", "detach", "1000", "--diskless")
	l.adjust()

	l.remove(a)
	write(t, c.Node, minor, 4096, "pair")
	l.remove(b)
	write(t, c.Node, minor, 8192, "alone")
	holds(t, c.Node, minor, 20<<20, "grown")
	user.Close()
	c.Await("the last close", func(st *native.Status) bool { return st.Role == "Secondary" })
	l.remove(c)
}

// Proxmox's plugin has LINSTOR allow two Primaries and set an exact size. For a migration the
// target gets a client, and opens it while the machine goes on writing at the source.
func TestProxmox(t *testing.T) {
	l := newLinstor(t, true)
	l.net, l.disk = "allow-two-primaries yes;", "size 8192k;"
	a, b, c := l.create()
	l.sizeIs(8192)
	source, err := native.Dial(a.Socket(minor))
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	for _, to := range []*satellite{c, b} {
		to.member = true
		l.adjust()
		target, err := native.Dial(to.Socket(minor))
		if err != nil {
			t.Fatal(err)
		}
		defer target.Close()
		if err := source.Do(native.Write, 0, 0, block(to.Name)); err != nil {
			t.Fatal(err)
		}
		source.Close()
		holds(t, to.Node, minor, 0, to.Name)
		source = target
	}
	c.Await("the last close", func(st *native.Status) bool { return st.Role == "Secondary" })
	l.remove(c)
	write(t, b.Node, minor, 0, "without the client")

	l.disk = "" // the exact size is given up before a resize
	l.adjust()
	l.grow(a, 24, largeKiB)
	wipeOldMetaData(t, b)
	lab.SameData(t, a.lower, b.lower, largeKiB<<10)
}

// wipeOldMetaData writes where disks differ after resize --assume-clean.
func wipeOldMetaData(t *testing.T, s *satellite) {
	t.Helper()
	do(t, s.Node, minor, native.Write, smallKiB<<10, make([]byte, 16<<20-smallKiB<<10))
}
