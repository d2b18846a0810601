package splitbrain

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// A damaged first part builds no image. A damaged second part, as a power cut during the repair
// leaves it, builds one that has the node's own changes and is called incomplete.
func TestBuildImage_DamagedFile(t *testing.T) {
	const size = 64
	dir := t.TempDir()
	base, image := filepath.Join(dir, "base"), filepath.Join(dir, "image")
	want := bytes.Repeat([]byte{'b'}, size)
	if err := os.WriteFile(base, want, 0o600); err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	must := func(err error) int {
		if err != nil {
			t.Fatal(err)
		}
		return file.Len()
	}
	records := must(writeHeader(&file, Header{Size: size}))
	must(writeRecord(&file, 8, []byte("own")))
	firstPart := must(writeRecord(&file, uint64(ownBlocks), nil))
	must(writeRecord(&file, 60, []byte("peer")))
	whole := must(writeRecord(&file, uint64(peerBlocks), nil))
	copy(want[8:], "own")
	copy(want[60:], "peer")

	check := func(content []byte, damagedAt int) {
		saved, err := ReadSaved(bytes.NewReader(content))
		must(err)
		built, err := saved.BuildImage(t.Context(), base, image, false)
		complete := built.IsComplete
		got, missing := os.ReadFile(image)
		defer os.Remove(image)
		switch {
		case damagedAt < firstPart && (err == nil || missing == nil):
			t.Errorf("damage at byte %d: an image was built", damagedAt)
		case damagedAt < firstPart:
		case err != nil || complete != (damagedAt == whole) || !bytes.Equal(got[:60], want[:60]) || complete && !bytes.Equal(got, want):
			t.Errorf("damage at byte %d: complete %v, %v, %q", damagedAt, complete, err, got)
		}
	}
	check(file.Bytes(), whole)
	for at := records; at < whole; at += 3 {
		check(file.Bytes()[:at], at)
		flipped := bytes.Clone(file.Bytes())
		flipped[at] ^= 1
		check(flipped, at)
	}
}

// A repair that was killed must not keep resyncs from beginning.
func TestHolds(t *testing.T) {
	dir := t.TempDir()
	h, err := lockRepair(dir, "r0")
	if err == nil {
		err = h.blockResync(1)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lockRepair(dir, "r0"); err == nil {
		t.Error("a second repair could begin")
	}
	if BlocksResync(dir, "r0", 0) || BlocksResync(dir, "r1", 1) || h.refused(1) {
		t.Error("another volume is held")
	}
	if !BlocksResync(dir, "r0", 1) || !h.refused(1) {
		t.Error("the volume is not held, or the repair does not hear of the refusal")
	}
	h.file.Close()
	if BlocksResync(dir, "r0", 1) {
		t.Error("the volume is held after the end of the repair")
	}
}
