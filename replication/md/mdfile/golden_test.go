package mdfile

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
)

func place(t testing.TB, name string) Location {
	m := mdtest.Load(t, name)
	p := Location{m, md.Internal, uint64(m.Size)}
	if strings.Contains(name, "flexext") {
		p.Placement = md.FlexExternal
	}
	return p
}

func open(t testing.TB, p Location) *File {
	t.Helper()
	f, err := Open(p)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func dump(t testing.TB, f *File) string {
	t.Helper()
	var b strings.Builder
	if err := f.Dump(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// golden are the images that have a dump: the clean ones.
var golden = []string{
	"v08-flexext-8m-setgi",
	"v08-int-512m-kernel-primary-applied",
	"v09-flexext-8m-converted",
	"v09-int-512m-p3-kernel-primary-applied",
	"v09-int-64m-p2-stripes2x4-kernel-primary-applied",
	"v09-int-64m-p3-fresh",
	"v09-int-64m-p3-restored",
}

// trueFlags are what the version 8 images really have on disk: drbdmeta 9.22
// prints 0 there, and a restored dump would lose them.
var trueFlags = map[string]string{
	"v08-flexext-8m-setgi":                "flags 0x000000B5;",
	"v08-int-512m-kernel-primary-applied": "flags 0x00000093;",
}

func TestGoldenDumps(t *testing.T) {
	for _, name := range golden {
		want := mdtest.Dump(t, name)
		if f, ok := trueFlags[name]; ok {
			want = strings.Replace(want, "flags 0x00000000;", f, 1)
		}
		if head, _, isV09 := strings.Cut(want, "bitmap[0]"); isV09 { // drbdmeta 9.22 also prints the padding of the bitmap.
			img, err := Parse(strings.NewReader(want))
			if err != nil {
				t.Fatal(err)
			}
			var again strings.Builder
			_ = img.Dump(&again) // A Builder does not fail.
			want = head + again.String()[strings.Index(again.String(), "bitmap[0]"):]
		}
		if diff := cmp.Diff(want, dump(t, open(t, place(t, name)))); diff != "" {
			t.Errorf("%s: (-drbdmeta +urbdmeta)\n%s", name, diff)
		}
	}
}

// TestGoldenApplyAL compares whole images with what drbdmeta apply-al made.
func TestGoldenApplyAL(t *testing.T) {
	for name, wantMiB := range map[string]uint64{
		"v08-int-512m-kernel-primary":              268,
		"v09-int-512m-p3-kernel-primary":           96,
		"v09-int-64m-p2-stripes2x4-kernel-primary": 96,
	} {
		p := place(t, name)
		f := open(t, p)
		f.Super.Members = 0 // drbdmeta 9.22 does not know the field
		a, err := f.ApplyAL()
		if err != nil || (a.Bits*4096+1<<19)>>20 != wantMiB {
			t.Errorf("%s: marked %d bits, error %v; want %d MiB", name, a.Bits, err, wantMiB)
		}
		if !p.Device.(*mdtest.Image).Equal(mdtest.Load(t, name+"-applied")) {
			t.Errorf("%s: the image differs from what drbdmeta made", name)
		}
		if again, err := f.ApplyAL(); again.Bits != 0 || err != nil {
			t.Errorf("%s: the second time marked %d bits, error %v", name, again.Bits, err)
		}
	}
}

func TestGoldenCreate(t *testing.T) {
	m := mdtest.NewImage(64 << 20)
	p := Location{m, md.Internal, uint64(m.Size)}
	sb, err := md.New(md.V09, md.DefaultShape(p.Placement, p.Capacity, 3))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Create(p, sb); err != nil {
		t.Fatal(err)
	}
	if !m.Equal(mdtest.Load(t, "v09-int-64m-p3-fresh")) {
		t.Error("fresh meta data differ from those of drbdmeta")
	}
}
