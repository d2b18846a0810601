package pair

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// The lines of a dump that depend on time, host and command line; blank ones, which
// drbdmeta prints for half a word; and the flags of v08, which drbdmeta 9.22 prints as 0.
var (
	dumpHead  = regexp.MustCompile(`(?m)^# (\d{4}-.*|.*> .*)\n`)
	dumpBlank = regexp.MustCompile(`(?m)^ +\n`)
	dumpFlags = regexp.MustCompile(`(?m)^(    flags 0x)[0-9A-Fa-f]{8};$`)
)

// CompareTools has drbdmeta and urbdmeta dump the meta data that the node left, and each
// restore both dumps: texts and bytes have to be the same. Then the meta data become
// version 9 and version 8 again, and still are what they were. The node is down.
func (n *Node) CompareTools() error {
	before, err := n.Keep()
	if err != nil {
		return err
	}
	err = n.compareTools()
	return errors.Join(err, n.Restore(before))
}

func (n *Node) compareTools() error {
	theirs, ours := metaTool{n, drbdmeta, "v08"}, metaTool{n, program("urbdmeta"), "v08"}
	if err := n.sameAfter("apply-al", theirs, ours, "apply-al"); err != nil {
		return err
	}
	clean, err := n.Keep()
	if err != nil {
		return err
	}
	if err := theirs.check(ours); err != nil {
		return err
	}
	dump, err := ours.dump()
	if err != nil {
		return err
	}
	if err := n.sameAfter("restore-md", theirs, ours, "restore-md", dump); err != nil {
		return err
	}
	if err := n.unchanged("restore-md", clean, noALExtents); err != nil {
		return err
	}
	return n.convert()
}

// convert goes to version 9 and back. That has no place for the largest request that
// the peer took, and has a flag more for a crashed Primary.
func (n *Node) convert() error {
	m, f, err := n.meta()
	if err != nil {
		return err
	}
	m.Super.PeerMaxBioSize = 0
	if m.Super.Flags&md.PrimaryInd != 0 {
		m.Super.Flags |= md.CrashedPrimary
	}
	if err := errors.Join(m.Store(), f.Close()); err != nil {
		return err
	}
	clean, err := n.Keep()
	if err != nil {
		return err
	}
	ours := metaTool{n, program("urbdmeta"), "v09"}
	if _, err := ours.run("--node-id="+strconv.Itoa(n.peer.ID), "create-md", "1"); err != nil {
		return err
	}
	if err := (metaTool{n, drbdmeta, "v09"}).check(ours); err != nil {
		return err
	}
	ours.version = "v08"
	if _, err := ours.run("create-md"); err != nil {
		return err
	}
	return n.unchanged("v09 and back", clean)
}

// ClearUnknownFlags gives up the flags for which urbd refuses the meta data that a kernel has left. It fails if urbd would
// have taken them as they were. It does nothing on a node that a kernel runs.
func (n *Node) ClearUnknownFlags() error {
	if n.Kind != Urbd {
		return nil
	}
	said, err := metaTool{n, program("urbdmeta"), n.format}.run("clear-unknown-flags")
	if err == nil && !strings.Contains(said, "are cleared") {
		err = fmt.Errorf("%s: urbd has not refused the meta data: %s", n.Label, said)
	}
	return err
}

// metaTool is a program that reads and writes the node's meta data.
type metaTool struct {
	n       *Node
	path    string
	version string
}

// run runs the tool; options come before what is to be done.
func (m metaTool) run(args ...string) (string, error) {
	line := []string{m.path, "--force"}
	for len(args) > 0 && args[0][0] == '-' {
		line, args = append(line, args[0]), args[1:]
	}
	line = append(append(line, strconv.Itoa(m.n.Minor), m.version, m.n.Lower().Path, "internal"), args...)
	o, err := m.n.Exec(60*time.Second, "", line...)
	if err == nil && o.Status != 0 {
		err = fmt.Errorf("%s: %v: status %d: %s%s", m.n.Label, line, o.Status, o.Stderr, o.Stdout)
	}
	return o.Stdout, err
}

// runWithinEnd is run, and then clears the bits beyond the end of the volume, which only drbdmeta 9.22 sets.
func (m metaTool) runWithinEnd(args ...string) error {
	if _, err := m.run(args...); err != nil {
		return err
	}
	meta, f, err := m.n.meta()
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := meta.LoadBitmap()
	if err != nil {
		return err
	}
	b.MarkAllDirty()
	return meta.StoreBitmap(b)
}

// dump writes a dump to a file and returns its path.
func (m metaTool) dump() (string, error) {
	text, err := m.run("dump-md")
	if err != nil {
		return "", err
	}
	path := programs + "/dump-" + m.n.Node.Name
	return path, os.WriteFile(path, []byte(text), 0o600)
}

// check compares what two tools dump.
func (m metaTool) check(other metaTool) error {
	var texts [2]string
	for i, tool := range []metaTool{m, other} {
		text, err := tool.run("dump-md")
		if err != nil {
			return err
		}
		text = dumpBlank.ReplaceAllString(dumpHead.ReplaceAllString(text, ""), "")
		if m.version == "v08" {
			text = dumpFlags.ReplaceAllString(text, "${1}00000000;")
		} else if text, err = withoutPadding(text); err != nil {
			return err
		}
		texts[i] = text
	}
	if texts[0] != texts[1] {
		return fmt.Errorf("%s: the tools dump different things:\n%s\n%s", m.n.Label, texts[0], texts[1])
	}
	return nil
}

// withoutPadding prints the slots of a dump of version 9 anew, because drbdmeta 9.22 also prints the padding behind them.
func withoutPadding(dump string) (string, error) {
	img, err := mdfile.Parse(strings.NewReader(dump))
	if err != nil {
		return "", err
	}
	var again strings.Builder
	err = img.Dump(&again)
	head, _, _ := strings.Cut(dump, "bitmap[0]")
	_, slots, _ := strings.Cut(again.String(), "bitmap[0]")
	return head + slots, err
}

// sameAfter has both tools do the same to the same disk, and compares what is there.
func (n *Node) sameAfter(what string, one, other metaTool, args ...string) error {
	before, err := n.Keep()
	if err != nil {
		return err
	}
	if err := one.runWithinEnd(args...); err != nil {
		return err
	}
	first, err := n.Keep()
	if err != nil {
		return err
	}
	if err := n.Restore(before); err != nil {
		return err
	}
	if err := other.runWithinEnd(args...); err != nil {
		return err
	}
	return n.unchanged(what+" of both tools", first)
}

// noALExtents is al_nr_extents in the superblock: a dump does not have what the kernel put
// there, so a restore puts a default.
var noALExtents = Span{From: 0x48, Length: 4}

// unchanged compares the disk with an image, but for some of the superblock, and the
// activity log: a restore by drbdmeta leaves there what was.
func (n *Node) unchanged(what string, want *Image, but ...Span) error {
	got, err := n.Keep()
	if err != nil {
		return err
	}
	m, f, err := n.meta()
	if err != nil {
		return err
	}
	defer f.Close()
	for _, i := range []*Image{got, want} {
		clear(i.bytes[m.Layout.AL:][:m.Layout.ALBytes])
		for _, s := range but {
			clear(i.bytes[m.Layout.Superblock+s.From:][:s.Length])
		}
	}
	if !bytes.Equal(got.bytes, want.bytes) {
		at := 0
		for got.bytes[at] == want.bytes[at] {
			at++
		}
		return fmt.Errorf("%s: %s: byte %#x is %#02x, was %#02x (superblock at %#x)", n.Label, what, at, got.bytes[at], want.bytes[at], m.Layout.Superblock)
	}
	return nil
}
