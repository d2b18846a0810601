package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// A testDisk is a file of 192 MiB with internal meta data, whose volume ends within a word of the bitmap.
type testDisk struct {
	*testing.T
	name string
}

const testSectors = 300_024 // These are 37503 blocks.

// newDisk runs create-md with a version and its arguments, and then lets edit change the superblock.
func newDisk(t *testing.T, version, args string, edit func(*md.Superblock)) testDisk {
	d := testDisk{t, sparse(t, 192*mib)}
	must(t, d.run("", version+" create-md "+args))
	d.edit(func(sb *md.Superblock) {
		sb.EffectiveSize, sb.CurrentUUID, sb.Flags = testSectors, 0xC0DE00, md.Consistent|md.WasUpToDate|md.ALClean
		edit(sb)
	})
	return d
}

func asCreated(*md.Superblock) {}

// threePeers gives the nodes 4, 7 and 9 the slots 2, 0 and 3.
func threePeers(sb *md.Superblock) {
	sb.NodeID = 1
	for node, slot := range map[int]int32{4: 2, 7: 0, 9: 3} {
		sb.Peers[node] = md.Peer{BitmapIndex: slot, BitmapUUID: uint64(node) << 8, Flags: md.PeerDeviceSeen}
	}
}

// run takes a version, a command and its arguments.
func (d testDisk) run(stdin, line string) result {
	words := strings.Fields(line)
	return urbdmeta(d.T, stdin, append([]string{"--force", "-", words[0], d.name, "internal"}, words[1:]...)...)
}

// refuses checks that a command exits with 10, says why, and writes nothing.
func (d testDisk) refuses(stdin, line, why string) {
	d.Helper()
	_, before := ends(d, d.name)
	r := d.run(stdin, line)
	if _, after := ends(d, d.name); r.code != exitBadInput || !strings.Contains(r.stderr, why) || !bytes.Equal(before, after) {
		d.Errorf("%s: %+v, want a refusal with %q", line, r, why)
	}
}

func (d testDisk) check(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d testDisk) edit(change func(*md.Superblock)) {
	on(d, d.name, md.Internal, func(f *mdfile.File) {
		change(&f.Super)
		d.check(f.Store())
	})
}

func (d testDisk) super() (sb md.Superblock) {
	on(d, d.name, md.Internal, func(f *mdfile.File) { sb = f.Super })
	return sb
}

// mark sets the bit of a block of 4 KiB.
func (d testDisk) mark(slot int, block unit.Bit) {
	on(d, d.name, md.Internal, func(f *mdfile.File) {
		b, err := f.LoadBitmap()
		d.check(err)
		b.Set(slot, block, block+1)
		d.check(f.StoreBitmap(b))
	})
}

// hasMarks compares the blocks of 4 KiB that each slot marks, as ranges such as "3-7 9-10".
func (d testDisk) hasMarks(want ...string) {
	d.Helper()
	var got []string
	on(d, d.name, md.Internal, func(f *mdfile.File) {
		b, err := f.LoadBitmap()
		d.check(err)
		for slot := range b.Slots() {
			var ranges []string
			for first := unit.Bit(0); first < b.Bits(); {
				end, isSet := b.Run(slot, first)
				if isSet {
					ranges = append(ranges, fmt.Sprintf("%d-%d", first, end))
				}
				first = end
			}
			got = append(got, strings.Join(ranges, " "))
		}
	})
	if !slices.Equal(got, want) {
		d.Errorf("the slots mark %q, want %q", got, want)
	}
}

const allBlocks = "0-37503"

// hasNoSurplus looks at the last two words of each slot, for bits of 4 KiB.
func (d testDisk) hasNoSurplus() {
	d.Helper()
	on(d, d.name, md.Internal, func(f *mdfile.File) {
		slots := int64(f.Super.MaxPeers)
		last := make([]byte, 4*slots) // Row 1171 has the bits from 37472 on, of which the last is beyond the end.
		_, err := f.Device.ReadAt(last, int64(f.Layout.Bitmap)+1171*4*slots)
		d.check(err)
		for slot := range slots {
			if last[4*slot+3]&0x80 != 0 {
				d.Errorf("slot %d has a bit beyond the end", slot)
			}
		}
	})
}

// crash makes the disk that of a Primary which was writing to an extent.
func (d testDisk) crash(e unit.Extent) {
	on(d, d.name, md.Internal, func(f *mdfile.File) { logTo(d, f, 0, []unit.Extent{e}) })
	d.edit(func(sb *md.Superblock) { sb.Flags = sb.Flags&^md.ALClean | md.PrimaryInd })
}

func TestConversionKeepsCrashedPrimary(t *testing.T) {
	for _, steps := range [][]string{
		{"v08 apply-al", "v09 create-md 1 --node-id=5"},
		{"v08 apply-al", "v09 create-md 1"},
		{"v09 create-md 1 --node-id=5", "v09 apply-al"},
	} {
		d := newDisk(t, "v08", "", asCreated)
		d.crash(3)
		for _, line := range steps {
			must(t, d.run("", line))
		}
		if flags := d.super().Flags; flags&md.CrashedPrimary == 0 {
			t.Errorf("%q: flags %#x", steps, flags)
		}
		d.hasMarks("3072-4096")
	}
}

func TestConversionTellsEveryPossiblePeer(t *testing.T) {
	d := newDisk(t, "v08", "", func(sb *md.Superblock) { sb.Peers[0].BitmapUUID, sb.Peers[0].Flags = 0xB0, md.PeerFullSync })
	must(t, d.run("", "v09 create-md 1"))
	for node, p := range d.super().Peers {
		if p != (md.Peer{BitmapUUID: 0xB0, Flags: md.PeerFullSync, BitmapIndex: -1}) {
			t.Fatalf("node %d has the record %+v", node, p)
		}
	}
}

func TestConversionToV08HasSmallBits(t *testing.T) {
	for _, want := range []string{"", allBlocks} {
		d := newDisk(t, "v09", "1 --bitmap-block-size=16K", func(sb *md.Superblock) { sb.AllocateSlot(2) })
		if want != "" {
			d.mark(0, 20_000)
			d.refuses("", "v08 create-md --initialize-bitmap=skip", "would stand for other blocks")
		}
		must(t, d.run("", "v08 create-md"))
		if sb := d.super(); sb.Version != md.V08 || sb.BytesPerBit != 4096 || sb.CurrentUUID != 0xC0DE00 {
			t.Errorf("converted to %+v", sb)
		}
		d.hasMarks(want)
	}
}

func TestConversionLeavesTheDataTheirRoom(t *testing.T) {
	d := newDisk(t, "v09", "1 --bitmap-block-size=16K", func(sb *md.Superblock) { sb.EffectiveSize = unit.SectorsOf(uint64(192*mib - 40*kib)) })
	d.refuses("", "v08 create-md", "reduce the data area by at least 4 kB")
	d = newDisk(t, "v08", "", func(sb *md.Superblock) { sb.EffectiveSize = unit.SectorsOf(uint64(192*mib - 44*kib)) })
	d.refuses("", "v09 create-md 1 --al-stripes=2", "by at least 32 kB\nConversion refused.")
}

// Release 0.6 could be forced to make such meta data. They are refused, and the way back stays open.
func TestV08WithLargeBits(t *testing.T) {
	d := newDisk(t, "v09", "1 --bitmap-block-size=16K", asCreated)
	d.mark(0, 9)
	d.edit(func(sb *md.Superblock) { sb.Version = md.V08 })
	if r := d.run("", "v08 dstate"); r.code != exitNoMD {
		t.Errorf("dstate: %+v", r)
	}
	must(t, d.run("", "v09 create-md 1"))
	d.hasMarks("8-12")
}

func TestConversionKeepsTheChosenSlot(t *testing.T) {
	for options, want := range map[string]struct {
		uuid  uint64
		marks string
	}{"--peers=4": {0x400, allBlocks}, "--peers=9": {0x900, ""}, "--bitmap-slots=2": {0x400, allBlocks}, "--bitmap-slots=1": {0, ""}} {
		d := newDisk(t, "v09", "4", threePeers)
		d.mark(2, 37_502)
		d.refuses("", "v08 create-md", "3 bitmap slots in use")
		d.refuses("", "v08 create-md --peers=5", "has no bitmap slot")
		must(t, d.run("", "v08 create-md "+options))
		if got := d.super().Peers[0].BitmapUUID; got != want.uuid {
			t.Errorf("%s: bitmap UUID %#x", options, got)
		}
		d.hasMarks(want.marks)
	}
}

func TestConvertDumpKeepsTheMarks(t *testing.T) {
	d := newDisk(t, "v09", "4 --bitmap-block-size=32K", threePeers)
	d.mark(2, 515)
	d.mark(2, 37_502)
	d.mark(0, 0)
	dump := must(t, d.run("", "v09 dump-md")).stdout
	must(t, d.run(must(t, d.run(dump, "v09 convert-dump - --bitmap-block-size=1M")).stdout, "v09 restore-md"))
	d.hasMarks("0-256", "", "512-768 37376-37503", "")
	must(t, d.run(must(t, d.run(dump, "v08 convert-dump - --peers=4")).stdout, "v08 restore-md"))
	d.hasMarks("512-520 37496-37503")
	d.refuses(strings.Replace(dump, "bitmap-index 2;", "bitmap-index 9;", 1), "v08 convert-dump - --peers=4", "slot")
}

func TestRestoreWithOtherSlots(t *testing.T) {
	d := newDisk(t, "v09", "4", threePeers)
	for slot := range 4 {
		d.mark(slot, unit.Bit(100*slot))
	}
	dump := must(t, d.run("", "v09 dump-md")).stdout
	d.refuses(dump, "v09 restore-md --max-peers=2", "3 bitmap slots in use")
	must(t, d.run(dump, "v09 restore-md --max-peers=5"))
	d.hasMarks("0-1", "100-101", "200-201", "300-301", "100-101")
	must(t, d.run(dump, "v09 restore-md --max-peers=2 --peers=9,4"))
	d.hasMarks("200-201", "300-301")
	if p := d.super().Peers; p[4].BitmapIndex != 0 || p[9].BitmapIndex != 1 || p[7].BitmapIndex != -1 || p[7].Flags&md.PeerFullSync == 0 {
		t.Errorf("records: %+v", p[:10])
	}
	must(t, d.run(must(t, d.run("", "v09 dump-md")).stdout, "v09 restore-md --max-peers=3"))
	d.hasMarks("200-201", "300-301", allBlocks)
	d.hasNoSurplus()
}

func TestRestoreRefusesWhatWouldHarm(t *testing.T) {
	d := newDisk(t, "v09", "4", threePeers)
	dump := must(t, d.run("", "v09 dump-md")).stdout
	for _, c := range [][3]string{
		{"la-size-sect 300024", "la-size-sect 393216", "Restore refused."},
		{"bitmap-index 3", "bitmap-index 4", "peer 9 has bitmap slot 4 of 4"},
		{"bitmap-index 3", "bitmap-index 2", "shares bitmap slot 2"},
		{"bitmap[1] {", "bitmap[1] { -1 times 0x0000000000000000;", "is not positive"},
	} {
		d.refuses(strings.Replace(dump, c[0], c[1], 1), "v09 restore-md", c[2])
	}
}

func TestNoCommandSetsBitsBeyondTheEnd(t *testing.T) {
	d := newDisk(t, "v09", "4", threePeers)
	d.crash(36)
	must(t, d.run("", "v09 apply-al"))
	d.hasMarks(slices.Repeat([]string{"36864-37503"}, 4)...)
	d.hasNoSurplus()

	d = newDisk(t, "v09", "1", func(sb *md.Superblock) { sb.AllocateSlot(3) })
	must(t, d.run("", "v09 add-slots 2"))
	d.hasMarks("", allBlocks)
	d.hasNoSurplus()

	d.edit((*md.Superblock).VoidBitmap)
	must(t, d.run("", "v09 apply-al"))
	d.hasMarks(allBlocks, allBlocks)
	d.hasNoSurplus()
}

func TestApplyALAfterEveryKindOfCrash(t *testing.T) {
	d := newDisk(t, "v09", "2", asCreated)
	d.crash(1)
	d.edit(func(sb *md.Superblock) { sb.Flags |= md.ALClean })
	must(t, d.run("", "v09 apply-al"))
	d.hasMarks("1024-2048", "1024-2048")

	d.crash(1)
	d.edit(func(sb *md.Superblock) { sb.Flags |= md.ALDisabled | md.CrashedPrimary })
	must(t, d.run("", "v09 apply-al"))
	d.hasMarks(allBlocks, allBlocks)
}

// dayZeroAmbiguous has a stray UUID in the first unused record, none in the last, and one in that of the node itself.
func dayZeroAmbiguous(sb *md.Superblock) {
	threePeers(sb)
	sb.Peers[0].BitmapUUID, sb.Peers[1].BitmapUUID = 0xBAD0, 0xBAD0
	sb.Peers[2].BitmapUUID, sb.Peers[3].BitmapUUID = 0xDA10, 0xDA11
}

func TestRepairMD(t *testing.T) {
	d := newDisk(t, "v09", "4", dayZeroAmbiguous)
	on(t, d.name, md.Internal, func(f *mdfile.File) {
		_, err := f.Device.WriteAt([]byte{0xc0}, int64(f.Layout.Bitmap)+1171*16+7)
		d.check(err)
	})
	want := d.super()
	if r := d.run("", "v09 repair-md --tentative"); r.code != 255 || d.super() != want {
		t.Errorf("--tentative: %+v", r)
	}
	must(t, d.run("", "v09 repair-md"))
	want.Peers[0].BitmapUUID, want.Peers[1].BitmapUUID = 0xDA10, 0
	if got := d.super(); got != want {
		t.Errorf("records: %+v", got.Peers)
	}
	d.hasMarks("", "37502-37503", "", "")
	d.hasNoSurplus()
	must(t, d.run("", "v09 repair-md --tentative"))
}

func TestForgetPeerLeavesDayZero(t *testing.T) {
	d := newDisk(t, "v09", "4", dayZeroAmbiguous)
	d.refuses("", "v09 forget-peer --node-id=1", "own node-id")
	must(t, d.run("", "v09 forget-peer --node-id=7"))
	if got := d.super().Peers[7]; got != (md.Peer{BitmapUUID: 0xDA10, BitmapIndex: -1}) {
		t.Errorf("the record is %+v", got)
	}
	newDisk(t, "v08", "", asCreated).refuses("", "v08 forget-peer --node-id=0", "name no peers")
}

func TestEffectiveSizeUnderBothNames(t *testing.T) {
	d := testDisk{t, sparse(t, 4*mib)}
	for _, c := range []struct {
		isDRBD bool
		size   string
		want   unit.Sector // 0 stands for a refusal.
	}{{false, "4096", 8}, {true, "4096", 4096}, {true, "1M", 2048}, {true, "1G", 8112}, {false, "1G", 0}} {
		var out strings.Builder
		e := testEnv(t, "", &out, &out, []string{"--force", "-", "v09", d.name, "internal", "create-md", "1", "--effective-size", c.size})
		e.isForDRBDAdm = c.isDRBD
		if code := e.main(); (code == exitBadInput) != (c.want == 0) || code == 0 && d.super().EffectiveSize != c.want {
			t.Errorf("%+v: exit %d, %d sectors", c, code, d.super().EffectiveSize)
		}
	}
}
