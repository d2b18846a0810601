package qcow2

import (
	"errors"
	"os"
	"os/exec"
	"testing"
)

// An image of more than 128 GiB has a second block of reference counts. Its data are never written here, so the file stays small.
func TestReferenceCountsOfALargeImage(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/image")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fill := func(im *Image, from, to int64) {
		t.Helper()
		for cluster := from; cluster < to; cluster++ {
			if _, err := im.Set(cluster, 1, 2); err != nil {
				t.Fatal(err)
			}
		}
		if err := im.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	check := func(when string, err error) {
		t.Helper()
		out, qemuErr := exec.Command("qemu-img", "check", f.Name()).CombinedOutput()
		if err := errors.Join(err, qemuErr); err != nil {
			t.Fatalf("%s: %v\n%.2000s", when, err, out)
		}
	}
	const half = countsPerPage - 1000
	im := Create(f, Header{Size: 200 << 30})
	fill(im, 0, half)
	length := im.Length()
	fill(im, half, half+2*tableEntries)
	check("after the first edit", nil)

	if im, err = Edit(f, length); err != nil {
		t.Fatal(err)
	}
	fill(im, half, half+2*tableEntries)
	check("after the same edit again", nil)

	if im, err = Edit(f, length); err != nil {
		t.Fatal(err)
	}
	check("after a cut", im.Cut(half*ClusterBlocks))
	im.Grow(20 << 40)
	fill(im, half+5000, half+7000)
	check("after another edit", nil)
}
