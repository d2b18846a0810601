package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

const kib, mib, gib = int64(1) << 10, int64(1) << 20, int64(1) << 30

func TestCreateLikeDrbdmeta(t *testing.T) {
	for _, size := range []int64{76 * kib, 3*mib + 512, 64*mib + 3584, 128 * mib, 257*mib + 4096, gib} {
		for _, peers := range []string{"1", "3", "31"} {
			for _, c := range []struct{ version, index, stripes, kb string }{
				{"v09", "internal", "1", "32"}, {"v09", "internal", "3", "20"}, {"v09", "flex-external", "2", "16"},
				{"v09", "0", "1", "32"}, {"v08", "internal", "1", "32"}, {"v08", "flex-external", "1", "32"},
			} {
				args := func(name string) []string {
					return []string{"--force", "12", c.version, name, c.index, "create-md", peers, "--al-stripes=" + c.stripes, "--al-stripe-size-kB", c.kb}
				}
				if c.version == "v08" && peers != "1" || c.index == "0" && size < 128*mib {
					continue // an index that does not fit, drbdmeta accepts and the kernel refuses
				}
				a, b := sparse(t, size), sparse(t, size)
				want, got := drbdmeta(t, args(b)...), urbdmeta(t, "", args(a)...)
				if (got.code == 0) != (want.code == 0) {
					t.Fatalf("%d bytes, %v: exit %d, drbdmeta %d\n%s\n%s", size, c, got.code, want.code, got.stderr, want.stderr)
				}
				if want.code == 0 && got.stdout != want.stdout {
					t.Errorf("stdout %q, drbdmeta %q", got.stdout, want.stdout)
				}
				same(t, a, b)
				os.Remove(a)
				os.Remove(b)
			}
		}
	}
}

// fill gives the meta data of name random content.
func fill(t testing.TB, name string, p md.Placement, rnd *rand.Rand) {
	on(t, name, p, func(f *mdfile.File) {
		sb := &f.Super
		sb.EffectiveSize = unit.Sector(rnd.Uint64N(uint64(min(f.Layout.MaxData, 1<<18))) + 1)
		sb.CurrentUUID, sb.DeviceUUID = rnd.Uint64(), rnd.Uint64()
		sb.Flags = md.ALClean | md.Flags(rnd.Uint32())&0x751
		sb.PeerMaxBioSize = 1 << 20
		if sb.Version == md.V08 {
			sb.Flags &= 0x1d3
			sb.Peers[0].BitmapUUID = rnd.Uint64()
			sb.Peers[0].Flags = md.PeerFlags(rnd.Uint32()) & (md.PeerConnected | md.PeerOutdated | md.PeerFullSync)
			sb.History[0], sb.History[1] = rnd.Uint64(), rnd.Uint64()
		} else {
			fill09(sb, rnd)
		}
		fillBitmap(t, f, rnd)
		if err := f.Store(); err != nil {
			t.Fatal(err)
		}
	})
}

func fill09(sb *md.Superblock, rnd *rand.Rand) {
	sb.NodeID = int32(rnd.IntN(4))
	for n := range sb.Peers {
		sb.Peers[n].BitmapUUID, sb.Peers[n].BitmapDagtag = rnd.Uint64(), rnd.Uint64()
		sb.Peers[n].Flags = md.PeerFlags(rnd.Uint32()) & 0x1001f
	}
	for range sb.MaxPeers {
		sb.AllocateSlot(5 + rnd.IntN(20))
	}
	for n := range sb.History {
		sb.History[n] = rnd.Uint64()
	}
}

func fillBitmap(t testing.TB, f *mdfile.File, rnd *rand.Rand) {
	b := bitmap.New(f.Super.Bits(), int(f.Super.MaxPeers), nil)
	for s := range b.Slots() {
		for range rnd.IntN(40) {
			first := unit.Bit(rnd.Uint64N(uint64(b.Bits())))
			b.Set(s, first, min(b.Bits(), first+1+unit.Bit(rnd.IntN(2000))))
		}
	}
	b.MarkAllDirty()
	if err := f.StoreBitmap(b); err != nil {
		t.Fatal(err)
	}
}

// headLines depend on time, host and command line; blankLines are what drbdmeta
// prints for half a word at the end of a slot.
var (
	headLines  = regexp.MustCompile(`(?m)^# (\d{4}-.*|.*> .*)\n`)
	blankLines = regexp.MustCompile(`(?m)^ +\n`)
)

func normalised(s string) string {
	return blankLines.ReplaceAllString(headLines.ReplaceAllString(s, ""), "")
}

// flags08 are printed as 0 by drbdmeta 9.22, which a restore would believe.
var flags08 = regexp.MustCompile(`(?m)^(    flags 0x)[0-9A-F]{8};$`)

func eachShape(t *testing.T, do func(t *testing.T, version, index string, p md.Placement, peers int, rnd *rand.Rand)) {
	for i, c := range []struct {
		version, index string
		placement      md.Placement
	}{{"v09", "internal", md.Internal}, {"v09", "flex-external", md.FlexExternal}, {"v08", "internal", md.Internal}} {
		for peers := range 5 {
			if c.version == "v08" && peers > 0 {
				continue
			}
			t.Run(fmt.Sprintf("%s-%s-%d", c.version, c.index, peers+1), func(t *testing.T) {
				do(t, c.version, c.index, c.placement, peers+1, rand.New(rand.NewPCG(uint64(i), uint64(peers))))
			})
		}
	}
}

func TestDumpAndRestoreLikeDrbdmeta(t *testing.T) {
	eachShape(t, func(t *testing.T, version, index string, p md.Placement, peers int, rnd *rand.Rand) {
		name := sparse(t, 32*mib)
		args := func(file string, more ...string) []string {
			return append([]string{"--force", "12", version, file, index}, more...)
		}
		must(t, urbdmeta(t, "", args(name, "create-md", fmt.Sprint(peers))...))
		fill(t, name, p, rnd)
		text := must(t, urbdmeta(t, "", args(name, "dump-md")...)).stdout
		want, got := must(t, drbdmeta(t, args(name, "dump-md")...)).stdout, text
		if version == "v08" {
			want, got = flags08.ReplaceAllString(want, "${1}00000000;"), flags08.ReplaceAllString(got, "${1}00000000;")
		}
		if head, _, isV09 := strings.Cut(want, "bitmap[0]"); isV09 { // drbdmeta 9.22 also prints the padding of the bitmap.
			again := must(t, urbdmeta(t, want, args(name, "convert-dump", "-")...)).stdout
			want = head + again[strings.Index(again, "bitmap[0]"):]
		}
		if diff := cmp.Diff(normalised(want), normalised(got)); diff != "" {
			t.Fatalf("(-drbdmeta +urbdmeta)\n%s", diff)
		}
		dump := filepath.Join(t.TempDir(), "dump")
		if err := os.WriteFile(dump, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		a, b := sparse(t, 32*mib), sparse(t, 32*mib)
		must(t, urbdmeta(t, "", args(a, "restore-md", dump)...))
		must(t, drbdmeta(t, args(b, "restore-md", dump)...))
		copyRing(t, a, b, p) // drbdmeta leaves what was there
		same(t, a, b)
		same(t, a, name)
	})
}

// copyRing copies the activity log from one file to another.
func copyRing(t testing.TB, from, to string, p md.Placement) {
	on(t, from, p, func(a *mdfile.File) {
		on(t, to, p, func(b *mdfile.File) {
			ring := make([]byte, a.Layout.ALBytes)
			if _, err := a.Device.ReadAt(ring, int64(a.Layout.AL)); err != nil {
				t.Fatal(err)
			}
			if _, err := b.Device.WriteAt(ring, int64(b.Layout.AL)); err != nil {
				t.Fatal(err)
			}
		})
	})
}

// logTo writes transactions to the ring of f.
func logTo(t testing.TB, f *mdfile.File, start uint32, extents []unit.Extent) {
	l := actlog.New(67, f.Super.Ring)
	l.ContinueAt(start)
	block := make([]byte, actlog.BlockSize)
	for _, e := range extents {
		if state, _ := l.Begin(e, e); state == actlog.Cold {
			at := l.Prepare(block)
			if _, err := f.Device.WriteAt(block, int64(f.Layout.AL)+int64(at)*actlog.BlockSize); err != nil {
				t.Fatal(err)
			}
			l.Committed()
		}
		l.End(e, e)
	}
}

// damage flips a bit in blocks of the ring.
func damage(t testing.TB, f *mdfile.File, blocks ...int) {
	for _, i := range blocks {
		at := int64(f.Layout.AL) + int64(i)*actlog.BlockSize
		block := make([]byte, actlog.BlockSize)
		if _, err := f.Device.ReadAt(block, at); err != nil {
			t.Fatal(err)
		}
		block[1000] ^= 4
		if _, err := f.Device.WriteAt(block, at); err != nil {
			t.Fatal(err)
		}
	}
}

func TestApplyALLikeDrbdmeta(t *testing.T) {
	all := []int{0, 1, 2, 3, 4, 5, 6, 7}
	for i, c := range []struct {
		name    string
		size    unit.Sector
		start   uint32
		extents int
		damaged []int
		clean   bool // no PRIMARY_IND
	}{
		{"one", 1 << 17, 0, 1, nil, false},
		{"several", 1 << 17, 0, 5, nil, false},
		{"wrapped", 1 << 17, 0, 100, nil, false},
		{"numbers wrap", 1 << 17, 0xfffffff8, 20, nil, false},
		{"short device", 100003, 0, 40, nil, false},
		{"tiny device", 9, 0, 40, nil, false},
		{"no size", 0, 0, 10, nil, false},
		{"newest damaged", 1 << 17, 0, 4, []int{3}, false},
		{"oldest damaged", 1 << 17, 0, 4, []int{0}, false},
		{"two damaged", 1 << 17, 0, 30, []int{2, 5}, false},
		{"nothing logged", 1 << 17, 0, 0, nil, false},
		{"first torn", 1 << 17, 0, 0, []int{0}, false},
		{"another torn", 1 << 17, 0, 0, []int{4}, false},
		{"first and another torn", 1 << 17, 0, 0, []int{0, 4}, false},
		{"all torn", 1 << 17, 0, 0, all, false},
		{"was secondary", 1 << 17, 0, 5, nil, true},
		{"was secondary, all torn", 1 << 17, 0, 5, all, true},
	} {
		for _, peers := range []string{"1", "3"} {
			t.Run(c.name+"-"+peers, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(7, uint64(i)))
				a := sparse(t, 64*mib)
				must(t, urbdmeta(t, "", "--force", "12", "v09", a, "internal", "create-md", peers))
				on(t, a, md.Internal, func(f *mdfile.File) {
					f.Super.EffectiveSize, f.Super.Flags = min(c.size, f.Layout.MaxData), md.PrimaryInd|md.Consistent
					if c.clean {
						f.Super.Flags = md.Consistent
					}
					if c.size > 0 {
						fillBitmap(t, f, rnd)
					}
					var extents []unit.Extent
					for range c.extents {
						extents = append(extents, unit.Extent(rnd.IntN(18)))
					}
					logTo(t, f, c.start, extents)
					damage(t, f, c.damaged...)
					if err := f.Store(); err != nil {
						t.Fatal(err)
					}
				})
				b, before := clone(t, a), dropBitsBeyondEnd(t, clone(t, a))
				got := urbdmeta(t, "", "--force", "12", "v09", a, "internal", "apply-al")
				want := drbdmeta(t, "--force", "12", "v09", b, "internal", "apply-al")
				if (got.code == 0) != (want.code == 0) {
					t.Fatalf("exit %d, drbdmeta %d\n%s\n%s", got.code, want.code, got.stderr, want.stderr)
				}
				newly := dropBitsBeyondEnd(t, b) - before
				if g := marked.FindStringSubmatch(got.stderr); (g != nil) != marked.MatchString(want.stderr) || g != nil && g[1] != outOfSync(newly) {
					t.Errorf("%q, and drbdmeta has set %d bits", g, newly)
				}
				if want.code == 0 {
					copyRing(t, a, b, md.Internal) // drbdmeta leaves a torn first block
					same(t, a, b)
				}
			})
		}
	}
}

var marked = regexp.MustCompile("Marked additional (.*) as out")

// dropBitsBeyondEnd clears those bits, which drbdmeta 9.22 sets, and returns the number of the others.
func dropBitsBeyondEnd(t testing.TB, name string) (set uint64) {
	on(t, name, md.Internal, func(f *mdfile.File) {
		b, err := f.LoadBitmap()
		if err != nil {
			t.Fatal(err)
		}
		b.MarkAllDirty()
		if err := f.StoreBitmap(b); err != nil {
			t.Fatal(err)
		}
		for slot := range b.Slots() {
			set += b.Weight(slot)
		}
	})
	return set
}

func TestGILikeDrbdmeta(t *testing.T) {
	eachShape(t, func(t *testing.T, version, index string, p md.Placement, peers int, rnd *rand.Rand) {
		a := sparse(t, 32*mib)
		must(t, urbdmeta(t, "", "--force", "12", version, a, index, "create-md", fmt.Sprint(peers)))
		fill(t, a, p, rnd)
		b := clone(t, a)
		both := func(args ...string) {
			t.Helper()
			pre := []string{"--force", "--node-id", "9", "12", version}
			if version == "v08" {
				pre = []string{"--force", "12", version}
			}
			got := urbdmeta(t, "", append(append(pre, a, index), args...)...)
			want := drbdmeta(t, append(append(pre, b, index), args...)...)
			if got.code != want.code || got.stdout != want.stdout {
				t.Fatalf("%v: exit %d, drbdmeta %d\n%s%s\n%s%s", args, got.code, want.code, got.stdout, got.stderr, want.stdout, want.stderr)
			}
			same(t, a, b)
		}
		both("get-gi")
		both("show-gi")
		both("set-gi", "1122334455667788:99AABBCCDDEEFF00:::1:1")
		both("set-gi", ":::5:0:1:1:0:1:0:1")
		both("set-gi", "4:0:0:0:")
		both("show-gi")
	})
}

func TestStateLikeDrbdmeta(t *testing.T) {
	eachShape(t, func(t *testing.T, version, index string, p md.Placement, peers int, rnd *rand.Rand) {
		a := sparse(t, 32*mib)
		must(t, urbdmeta(t, "", "--force", "12", version, a, index, "create-md", fmt.Sprint(peers)))
		fill(t, a, p, rnd)
		b := clone(t, a)
		for _, args := range [][]string{
			{"dstate"}, {"outdate"}, {"dstate"}, {"invalidate"}, {"dstate"}, {"outdate"},
			{"write-dev-uuid", "A1B2C3D4E5F60718"}, {"read-dev-uuid"}, {"wipe-md"}, {"wipe-md"},
		} {
			got := urbdmeta(t, "", append([]string{"--force", "12", version, a, index}, args...)...)
			want := drbdmeta(t, append([]string{"--force", "12", version, b, index}, args...)...)
			if got.code != want.code || got.stdout != want.stdout {
				t.Fatalf("%v: exit %d, drbdmeta %d\n%s%s\n%s%s", args, got.code, want.code, got.stdout, got.stderr, want.stdout, want.stderr)
			}
			same(t, a, b)
		}
	})
}

// TestConvert: version 8 to 9 and back loses nothing if the peer is named, and
// is what drbdmeta 9.22 makes of it, except that this loses the bitmap UUID and fills only the first record.
func TestConvert(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	a := sparse(t, 64*mib)
	must(t, urbdmeta(t, "", "--force", "12", "v08", a, "internal", "create-md"))
	fill(t, a, md.Internal, rnd)
	on(t, a, md.Internal, func(f *mdfile.File) {
		f.Super.PeerMaxBioSize = 0
		f.Super.Flags &^= md.PrimaryInd // See TestConversionKeepsCrashedPrimary.
		if err := f.Store(); err != nil {
			t.Fatal(err)
		}
	})
	b, was := clone(t, a), clone(t, a)
	must(t, urbdmeta(t, "", "--force", "--node-id=3", "12", "v09", a, "internal", "create-md", "1"))
	on(t, a, md.Internal, func(f *mdfile.File) {
		if p := f.Super.Peers[3]; p.BitmapUUID == 0 || p.BitmapIndex != 0 {
			t.Errorf("peer record after the conversion: %+v", p)
		}
	})
	must(t, urbdmeta(t, "", "--force", "12", "v08", a, "internal", "create-md"))
	same(t, a, was)

	must(t, urbdmeta(t, "", "--force", "12", "v09", a, "internal", "create-md", "1"))
	must(t, drbdmeta(t, "--force", "12", "v09", b, "internal", "create-md", "1"))
	on(t, a, md.Internal, func(f *mdfile.File) {
		f.Super.Peers[0].BitmapUUID = 0
		for n := 1; n < md.MaxNodes; n++ {
			f.Super.Peers[n] = md.Peer{BitmapIndex: -1}
		}
		if err := f.Store(); err != nil {
			t.Fatal(err)
		}
	})
	same(t, a, b)
}

// TestRingWithoutPowerOfTwo: what we log where the numbers wrap is understood.
func TestRingWithoutPowerOfTwo(t *testing.T) {
	for written := 8; written < 30; written += 3 {
		a := sparse(t, 64*mib)
		must(t, urbdmeta(t, "", "--force", "12", "v09", a, "internal", "create-md", "1", "-s", "3", "-z", "20"))
		on(t, a, md.Internal, func(f *mdfile.File) {
			f.Super.EffectiveSize, f.Super.Flags = f.Layout.MaxData, md.PrimaryInd
			var extents []unit.Extent
			for i := range written {
				extents = append(extents, unit.Extent(i%16))
			}
			logTo(t, f, 0xffffffff-12, extents)
			if err := f.Store(); err != nil {
				t.Fatal(err)
			}
		})
		b := clone(t, a)
		must(t, urbdmeta(t, "", "--force", "12", "v09", a, "internal", "apply-al"))
		must(t, drbdmeta(t, "--force", "12", "v09", b, "internal", "apply-al"))
		dropBitsBeyondEnd(t, b)
		same(t, a, b)
	}
}
