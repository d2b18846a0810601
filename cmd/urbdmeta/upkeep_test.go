package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// toolOn returns a function that runs commands on one file, with one folder for notes.
func toolOn(t *testing.T, name string) func(args ...string) result {
	notes := t.TempDir()
	return func(args ...string) result {
		return urbdmeta(t, "", append([]string{"--force", "--var-lib-drbd", notes, "12", "v09", name, "internal"}, args...)...)
	}
}

func TestUnknownFeature(t *testing.T) {
	for _, size := range []int64{4 * mib, 5 * mib} { // The second device has grown.
		name := sparse(t, 4*mib)
		tool := toolOn(t, name)
		must(t, tool("create-md", "1"))
		must(t, tool("set-gi", "--node-id=1", "1110:2220"))
		on(t, name, md.Internal, func(f *mdfile.File) {
			if _, err := f.Device.WriteAt([]byte{0x16}, int64(f.Layout.Superblock)+0x1f); err != nil {
				t.Fatal(err)
			}
		})
		if err := os.Truncate(name, size); err != nil {
			t.Fatal(err)
		}
		_, before := ends(t, name)
		for _, line := range []string{"dump-md", "apply-al", "invalidate", "check-resize", "add-slots 2", "set-gi --node-id=1 4"} {
			r := tool(strings.Fields(line)...)
			if r.code != 1 || !strings.Contains(r.stderr, "field features is 0x16") || strings.Contains(r.stderr, "No valid meta data") {
				t.Errorf("%s: %+v", line, r)
			}
		}
		must(t, tool("--dry-run", "clear-unknown-flags"))
		if r := must(t, tool("--dry-run", "create-md", "1")); !strings.Contains(r.stderr, "overwrite the existing meta-data?") {
			t.Errorf("create-md did not ask: %+v", r)
		}
		if _, after := ends(t, name); !bytes.Equal(before, after) {
			t.Fatal("a refused command has written")
		}
		must(t, tool("clear-unknown-flags"))
		if r := must(t, tool("get-gi", "--node-id=1")); !strings.HasPrefix(r.stdout, "0000000000001110:0000000000002220:") {
			t.Errorf("get-gi afterwards: %s", r.stdout)
		}
	}
}

func TestDumpWithUnknownFlag(t *testing.T) {
	name := sparse(t, 4*mib)
	must(t, toolOn(t, name)("create-md", "1"))
	dump := strings.Replace(must(t, toolOn(t, name)("dump-md")).stdout, "flags 0x00000080", "flags 0x00001080", 1)
	if r := urbdmeta(t, dump, "--force", "12", "v09", name, "internal", "restore-md"); r.code != 1 || !strings.Contains(r.stderr, "field flags is 0x1080") {
		t.Errorf("%+v", r)
	}
}

// blockstor names the volume where the minor belongs.
func TestVolumeInPlaceOfMinor(t *testing.T) {
	ours := sparse(t, 4*mib)
	must(t, toolOn(t, ours)("create-md", "1"))
	theirs := clone(t, ours)
	setGI := []string{"set-gi", "--node-id", "1", "78A0DDDABCDEF000:78A0DDDABCDEF000:0:0"}
	must(t, urbdmeta(t, "", append([]string{"--force", "pvc-1/0", "v09", ours, "internal"}, setGI...)...))
	must(t, drbdmeta(t, append([]string{"--force", "-", "v09", theirs, "internal"}, setGI...)...))
	same(t, ours, theirs)
}

func TestResourceThatIsUpIsNamed(t *testing.T) {
	var out, errs strings.Builder
	e := testEnv(t, "", &out, &errs, []string{"--force", "12", "v09", sparse(t, 4*mib), "internal", "create-md", "1"})
	if err := os.Mkdir(filepath.Join(e.runDir, "minors"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(e.runDir, "minors", "12"), []byte("demo"), 0o644); err != nil {
		t.Fatal(err)
	}
	want := "Device '12' is configured!\ndemo is up: take it down first, with 'urbdadm down demo'.\n"
	if code := e.main(); code != 20 || errs.String() != want {
		t.Errorf("exit %d: %s", code, &errs)
	}
}

// DRBD's own tool reads the meta data with more slots, and finds what a crashed Primary had marked.
func TestAddSlots(t *testing.T) {
	name := sparse(t, 64*mib)
	tool := toolOn(t, name)
	must(t, tool("create-md", "1"))
	on(t, name, md.Internal, func(f *mdfile.File) {
		f.Super.EffectiveSize, f.Super.Flags = f.Layout.MaxData, md.Consistent|md.PrimaryInd
		f.Super.Peers[1] = md.Peer{BitmapUUID: 0x2220}
		bits, err := f.LoadBitmap()
		if err == nil {
			bits.Set(0, 64, 72)
			err = f.StoreBitmap(bits)
		}
		if err == nil {
			err = f.Store()
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	if r := tool("add-slots", "5"); r.code != 1 || !strings.Contains(r.stderr, "at least 48 KiB larger") {
		t.Fatalf("on a full disk: %+v", r)
	}
	if err := os.Truncate(name, 64*mib+48<<10); err != nil {
		t.Fatal(err)
	}
	must(t, tool("add-slots", "5"))
	if r := must(t, tool("add-slots", "5")); !strings.Contains(r.stdout, "Nothing was changed") {
		t.Errorf("repeated: %+v", r)
	}
	dump := must(t, drbdmeta(t, "--force", "-", "v09", name, "internal", "dump-md")).stdout
	for _, want := range []string{"max-peers 5;", "bitmap-uuid 0x0000000000002220;", "0x0000000000000000; 0x00000000000000FF;", "bitmap[4]"} {
		if !strings.Contains(dump, want) {
			t.Errorf("drbdmeta does not show %q:\n%s", want, dump)
		}
	}
}
