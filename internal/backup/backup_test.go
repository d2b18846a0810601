package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/view"
)

func run(t failer, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", command, err, out)
	}
}

func must(t failer, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// expectQEMUReads has qemu-img check every image of the folder, and compare a backup with what it was made from.
func expectQEMUReads(t failer, p Destination, name string, want map[int]content) {
	t.Helper()
	layers, _ := filepath.Glob(p.Path + "/layers/*.qcow2")
	for _, layer := range layers {
		run(t, "qemu-img", "check", layer)
	}
	for number, c := range want {
		raw, err := os.Create(p.Path + ".raw")
		must(t, err)
		for i := range c.seeds {
			_, err := raw.WriteAt(c.block(i), i*block.Size)
			must(t, err)
		}
		must(t, errors.Join(raw.Truncate(c.size), raw.Close()))
		head := fmt.Sprintf("%s/%s/volume%d.qcow2", p.Path, name, number)
		run(t, "qemu-img", "check", head)
		run(t, "qemu-img", "compare", "-f", "qcow2", "-F", "raw", head, raw.Name())
	}
}

// Whatever happens to the volumes, each backup that is kept has what they had at its instant, for us and for QEMU.
//
//urbd:long [2-5]
func TestBackupsAreWhatTheVolumesWere(t *testing.T) {
	for seed := range 6 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rapid.Custom(func(r *rapid.T) bool {
				lifeOfAFolder(t, r, Destination{Host: []string{"", farHost}[seed%2], Path: t.TempDir() + "/r0"})
				return true
			}).Example(seed)
		})
	}
}

func lifeOfAFolder(t *testing.T, r *rapid.T, p Destination) {
	sizes := rapid.SampledFrom([]int64{block.Size, mib, 3*mib + block.Size, 40 * mib, 2*gib + mib})
	n := newNode(2*gib+mib, 3*mib+512)
	made, retention := map[string]map[int]content{}, Retention{Last: 2, Hourly: 3}
	n.meanwhile = func() {
		for range rapid.IntRange(2, 8).Draw(r, "changes") {
			volume := rapid.SampledFrom(slices.Sorted(maps.Keys(n.volumes))).Draw(r, "volume")
			near := rapid.SampledFrom([]int64{0, 32 * mib / block.Size, gib / block.Size, block.Count(n.volumes[volume].size)}).Draw(r, "near")
			first := max(min(near, block.Count(n.volumes[volume].size))+rapid.Int64Range(-100, 100).Draw(r, "first"), 0)
			change := rapid.SampledFrom([]func(int, int64, int64){n.write, n.write, n.zero, n.discard}).Draw(r, "change")
			change(volume, first, rapid.SampledFrom([]int64{1, 3, 32, 70, 300}).Draw(r, "count"))
		}
	}
	for range 12 {
		n.meanwhile()
		switch rapid.IntRange(0, 7).Draw(r, "event") {
		case 1:
			n.crash()
		case 2, 3:
			n.resize(0, sizes.Draw(r, "size"))
		case 4:
			if n.volumes[2] != nil {
				delete(n.volumes, 2)
			} else {
				n.volumes[2] = &content{sizes.Draw(r, "size"), map[int64]uint64{0: 1 << 30}}
			}
		case 5, 6:
			n.now = n.now.Add(time.Hour)
		}
		made[n.backUp(t, p, keep(retention)).Name] = n.snapshot()
		listing, err := p.List(t.Context(), nil)
		must(t, err)
		for _, s := range listing.Backups {
			expectBackup(t, p, s.Name(), made[s.Name()])
		}
	}
	listing, err := p.List(t.Context(), nil)
	must(t, err)
	volumes := 0
	for _, s := range listing.Backups {
		expectQEMUReads(t, p, s.Name(), made[s.Name()])
		volumes += len(s.Volumes)
	}
	if files, _ := filepath.Glob(p.Path + "/layers/*"); len(listing.Backups) > 4 || len(files) != 2*volumes {
		t.Errorf("%d states with %d volumes have these files: %v", len(listing.Backups), volumes, files)
	}
}

func TestOnlyDifferencesAreSent(t *testing.T) {
	n, p := newNode(64*mib), Destination{Host: farHost, Path: t.TempDir()}
	n.write(0, 0, 2048)
	n.zero(0, 4096, 256)
	if r := n.backUp(t, p); r.Read != 9*mib || r.Changed != 8*mib || !r.HasReadAll {
		t.Errorf("the first backup: %+v", r)
	}
	for _, isKnown := range []bool{true, false} {
		for i := range int64(10) {
			n.write(0, i*200, 1)
		}
		read := int64(10 * block.Size)
		if !isKnown {
			n.crash()
			read = 9 * mib
		}
		if r := n.backUp(t, p); r.Read != read || r.Changed != 10*block.Size || r.Sent > 11*block.Size || r.HasReadAll == isKnown {
			t.Errorf("10 blocks have changed, which is known: %v; %+v", isKnown, r)
		}
	}
	expectBackup(t, p, "", n.snapshot())
}

func TestFirstCopyGoesOnWhereItStopped(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n := newNode(12*mib, 12*mib)
		n.write(0, 0, 256)
		n.write(1, 5, 3000)
		for _, n.breakAt = range []int64{4 * mib, 8 * mib} {
			if _, err := n.try(p); !errors.Is(err, view.ErrBroken) {
				t.Fatalf("a view that fails gives %v", err)
			}
			if l, err := p.List(t.Context(), nil); err != nil || len(l.Backups) > 0 {
				t.Fatalf("half a copy is listed as %v (%v)", l.Backups, err)
			}
			n.write(1, 100, 2)
			n.discard(0, 7, 1)
		}
		n.breakAt = 0
		r := n.backUp(t, p)
		if r.Changed > 4*mib {
			t.Errorf("the rest has less than 4 MiB, and %d bytes were stored", r.Changed)
		}
		expectBackup(t, p, "", n.snapshot())
		expectQEMUReads(t, p, r.Name, n.snapshot())
	})
}

func TestRefusals(t *testing.T) {
	force := func(o *Options) { o.Force = true }
	nearAndFar(t, func(t *testing.T, p Destination) {
		n := newNode(mib)
		n.generations = view.Generations{Current: 10, Ancestors: []uint64{8}}
		n.write(0, 0, 9)
		first, stored := n.backUp(t, p), n.snapshot()
		for name, c := range map[string]struct {
			change func(*node, *Options)
			want   error
		}{
			"no quorum":          {func(n *node, o *Options) { n.hasQuorum, o.Force = false, true }, ErrNotFit},
			"no view":            {func(_ *node, o *Options) { o.OpenView = func(view.Options) (view.Source, error) { return nil, io.EOF } }, ErrNotFit},
			"earlier generation": {func(n *node, _ *Options) { n.generations = view.Generations{Current: 8} }, ErrNotFit},
			"earlier time":       {func(n *node, _ *Options) { n.now = first.Newest.Add(-time.Second) }, ErrNotFit},
			"split brain":        {func(n *node, _ *Options) { n.generations = view.Generations{Current: 12, Ancestors: []uint64{8}} }, ErrForeign},
			"another volume":     {func(n *node, _ *Options) { n.generations = view.Generations{Current: 99} }, ErrForeign},
			"another resource":   {func(_ *node, o *Options) { o.Resource = "r1" }, ErrForeign},
			"other volumes":      {func(n *node, _ *Options) { n.volumes = map[int]*content{5: {size: mib}} }, ErrForeign},
		} {
			other := newNode(mib)
			other.generations, other.now = n.generations, n.now
			if r, err := other.try(p, func(o *Options) { c.change(other, o) }); !errors.Is(err, c.want) || r.IsNew {
				t.Errorf("%s: %+v, %v; want %v", name, r, err, c.want)
			}
		}
		expectBackup(t, p, "", stored)

		w, err := (&Options{Destination: p}).openWriter(t.Context(), "")
		must(t, err)
		if _, err := n.try(p, func(o *Options) { o.OpenView = nil }); !errors.Is(err, ErrBusy) {
			t.Errorf("a second sender gets %v", err)
		}
		must(t, w.Close())

		other := newNode(2 * mib)
		other.generations.Current = 99
		other.write(0, 5, 9)
		other.backUp(t, p, force)
		expectBackup(t, p, "", other.snapshot())
		expectBackup(t, p, first.Name, stored)

		p.Path = filepath.Dir(p.Path)
		if _, err := n.try(p, force); err == nil || !strings.Contains(err.Error(), "new or empty") {
			t.Errorf("a folder with other files gets %v", err)
		}
	})
}

func TestChangedFolderIsRefused(t *testing.T) {
	// flip changes a byte a distance behind the last place where a file has some others.
	flip := func(file string, behind []byte, distance int) func(Destination, string) {
		return func(p Destination, _ string) {
			b, err := os.ReadFile(p.Path + file)
			must(t, err)
			b[bytes.LastIndex(b, behind)+distance] ^= 2
			must(t, os.WriteFile(p.Path+file, b, 0))
		}
	}
	write := func(image string) { run(t, "qemu-io", "-c", "write 0 512", image) }
	for name, change := range map[string]func(p Destination, backup string){
		"a block of the base": flip("/layers/1-0.qcow2", content{mib, map[int64]uint64{0: 3}}.block(0), 9),
		"a table":             flip("/layers/2-0.qcow2", []byte{0, 0, 0, 0, 0, 0, 0, 0x02}, 7),
		"a header":            flip("/layers/2-0.qcow2", []byte("1-0.qcow2"), 0),
		"the catalog":         flip("/catalog.json", []byte(`"layer":"2-0"`), 9),
		"QEMU on the state":   func(p Destination, backup string) { write(p.Path + "/" + backup + "/volume0.qcow2") },
		"QEMU on a layer":     func(p Destination, _ string) { write(p.Path + "/layers/2-0.qcow2") },
		"lost hashes":         func(p Destination, _ string) { must(t, os.Truncate(p.Path+"/layers/1-0.hashes", 0)) },
		"a lost layer":        func(p Destination, _ string) { must(t, os.Remove(p.Path+"/layers/1-0.qcow2")) },
	} {
		n, p := newNode(mib), Destination{Host: farHost, Path: t.TempDir()}
		n.write(0, 0, 9)
		n.backUp(t, p)
		n.write(0, 1, 1)
		change(p, n.backUp(t, p).Name)
		if _, err := n.try(p); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: the backup gives %v", name, err)
		}
		r, err := p.Open(t.Context(), "", nil)
		if err == nil {
			err = r.Check(t.Context(), func(_, _ int64) {})
			r.Close()
		}
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: the check gives %v", name, err)
		}
	}
}

func TestBackupThatWasWrittenToCanBeMadeAgain(t *testing.T) {
	n, p := newNode(mib), Destination{Path: t.TempDir()}
	n.write(0, 0, 9)
	name, stored := n.backUp(t, p).Name, n.snapshot()
	run(t, "qemu-io", "-c", "write 0 512", p.Path+"/"+name+"/volume0.qcow2")
	must(t, os.RemoveAll(p.Path+"/"+name))
	n.write(0, 1, 1)
	n.backUp(t, p)
	expectBackup(t, p, name, stored)

	must(t, os.RemoveAll(p.Path+"/"+name)) // It is no longer the newest backup, and so is gone for good.
	n.hasQuorum = false
	_, err := n.try(p)
	if layers, _ := filepath.Glob(p.Path + "/layers/*.qcow2"); err == nil || len(layers) != 1 {
		t.Errorf("a backup that stores nothing (%v) has to free the room all the same, and leaves %v", err, layers)
	}
	n.hasQuorum = true
	r := n.backUp(t, p)
	if r.Kept != 2 {
		t.Errorf("%d states are left", r.Kept)
	}
	expectQEMUReads(t, p, r.Name, n.snapshot())
}

func TestCopiedFolderIsReadOnce(t *testing.T) {
	n, p, copied := newNode(mib), Destination{Path: t.TempDir()}, Destination{Path: t.TempDir() + "/copy"}
	n.write(0, 0, 9)
	n.backUp(t, p, keep(Retention{Last: 1}))
	run(t, "cp", "-a", p.Path, copied.Path)
	for _, want := range []bool{true, false, false} {
		n.write(0, 3, 1)
		wasRead := false
		r := n.backUp(t, copied, func(o *Options) { o.Progress = func(s Step, _, _ int64) { wasRead = wasRead || s == Checking } })
		if wasRead != want || r.HasReadAll || r.Kept != 1 {
			t.Errorf("the folder was read: %v, want %v; %+v", wasRead, want, r)
		}
	}
	expectBackup(t, copied, "", n.snapshot())
}

// A restore may take longer than the folder keeps its backup. So may a program that has the backup open with QEMU's locks.
func TestBackupInUseStays(t *testing.T) {
	n, p := newNode(8*mib), Destination{Path: t.TempDir()}
	round := func() Result {
		n.write(0, 1000, 600)
		return n.backUp(t, p)
	}
	n.write(0, 0, 2048)
	n.backUp(t, p, keep(Retention{Last: 3}))
	round()
	name, stored := round().Name, n.snapshot()
	r, err := p.Open(t.Context(), name, nil)
	must(t, err)
	must(t, r.Read(t.Context(), 0, func(*block.Batch) error { // The layers below the reader are merged meanwhile.
		round()
		return nil
	}))
	qemu := exec.Command("qemu-io", "-r", p.Path+"/"+name+"/volume0.qcow2")
	in, _ := qemu.StdinPipe()
	out, _ := qemu.StdoutPipe()
	must(t, qemu.Start())
	_, err = out.Read(make([]byte, 1)) // It prompts when it has the image open.
	must(t, errors.Join(err, r.Close()))
	if kept := round().Kept; kept != 4 {
		t.Errorf("%d states are kept beside QEMU", kept)
	}
	expectBackup(t, p, name, stored)
	must(t, errors.Join(in.Close(), qemu.Wait()))
	if kept := round().Kept; kept != 3 {
		t.Errorf("%d states are kept at the end", kept)
	}
}

// Nothing waits for a round trip for each batch. The wire here holds all data until the sender has paused.
func TestFewRoundTrips(t *testing.T) {
	n, p := newNode(64*mib), Destination{Host: farHost, Path: t.TempDir()}
	n.write(0, 0, 1)
	n.zero(0, 1, 64*256-1)
	n.backUp(t, p)
	n.crash()
	const delay = 50 * time.Millisecond
	trips, fast := make(chan int, 1), wire
	defer func() { wire = fast }()
	wire = func(to io.Writer, from io.Reader) {
		var held []byte
		for b, count := make([]byte, mib), 0; ; {
			from.(*os.File).SetReadDeadline(time.Now().Add(delay))
			length, err := from.Read(b)
			if held = append(held, b[:length]...); err != nil && len(held) > 0 {
				to.Write(held)
				held, count = nil, count+1
			}
			if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				trips <- count
				return
			}
		}
	}
	n.backUp(t, p)
	if count := <-trips; count > 32 {
		t.Errorf("the comparison of 64 batches has taken %d round trips", count)
	}
}

func TestLargeVolumeTakesLittleMemory(t *testing.T) {
	n, p := newNode(15<<40), Destination{Host: farHost, Path: t.TempDir()}
	var peak uint64
	calls := 0
	measure := func(o *Options) {
		o.Progress = func(step Step, _, _ int64) {
			calls++
			if step == Copying && calls%8 == 0 {
				runtime.GC()
				live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
				metrics.Read(live)
				peak = max(peak, live[0].Value.Uint64())
			}
		}
	}
	var r Result
	for round, size := range []int64{15 << 40, 20 << 40, 20 << 40} { // Beyond 16 TiB the L1 table takes a second cluster.
		n.resize(0, size)
		for i := range int64(20) {
			n.write(0, i*(size/block.Size/20)+int64(round), 256)
		}
		r = n.backUp(t, p, keep(Retention{Last: 1}), measure)
	}
	t.Logf("both sides together have had %d MiB", peak/mib)
	if peak == 0 || peak > 40*mib {
		t.Error("that is too much")
	}
	expectBackup(t, p, "", n.snapshot())
	run(t, "qemu-img", "check", p.Path+"/layers/3-0.qcow2")
	run(t, "qemu-io", "-r", "-c", "read -P 0 19990G 1M", p.Path+"/"+r.Name+"/volume0.qcow2")
}

func TestParseDestination(t *testing.T) {
	for text, want := range map[string]Destination{
		"/srv/a:b":                       {Path: "/srv/a:b"},
		"./a:b":                          {Path: "./a:b"},
		"vault:a b; $(c):d":              {Host: "vault", Path: "a b; $(c):d"},
		"me@vault.example:/a":            {Host: "me@vault.example", Path: "/a"},
		"me@[2001:db8::1]:/a":            {Host: "me@2001:db8::1", Path: "/a"},
		"[restic]:/a":                    {Host: "restic", Path: "/a"},
		"restic:/a":                      {Restic: "/a"},
		"restic:s3:https://h:9000/b":     {Restic: "s3:https://h:9000/b"},
		"restic:rest:https://me:pw@h/":   {},
		"restic:":                        {},
		"-oProxyCommand=x:/a":            {},
		"vault;x:/a":                     {},
		"vault:":                         {},
		":/a":                            {},
		"":                               {},
		strings.Repeat("a", 5000):        {},
		strings.Repeat("é", 255) + ":/a": {Host: strings.Repeat("é", 255), Path: "/a"},
		strings.Repeat("a", 256) + ":/a": {},
	} {
		got, err := ParseDestination(text)
		if got != want || (err != nil) != (want == Destination{}) || err == nil && got.String() != text {
			t.Errorf("%.40q is read as %+v (%v), want %+v", text, got, err, want)
		}
	}
}
