package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
)

// One byte keeps a sparse file from being blank, wherever it lies, and whether or not it has reached the disk.
func TestHolesHideNoData(t *testing.T) {
	const size = 32 << 20
	for _, at := range []int64{-1, 0, 4<<20 - 1, 4 << 20, 17<<20 + 4097, size - 1} {
		f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
		if err == nil {
			defer f.Close()
			err = f.Truncate(size)
		}
		if err == nil && at >= 0 {
			_, err = f.WriteAt([]byte{1}, at)
		}
		if err != nil {
			t.Fatal(err)
		}
		if isBlank, err := looksBlank(&blockDevice{File: f, size: size}, 0, size); err != nil || isBlank != (at < 0) {
			t.Errorf("with a byte at %d: blank is %v, %v", at, isBlank, err)
		}
	}
}

func TestExamine(t *testing.T) {
	const mib, size = 1 << 20, 64 << 20
	shape := md.DefaultShape(md.Internal, size, 3)
	for _, at := range []int64{0, 128 << 10, 30 * mib, size - 1} {
		disk := mdtest.NewImage(size)
		if _, err := disk.WriteAt([]byte{1}, at); err != nil {
			t.Fatal(err)
		}
		if facts, err := examine(disk, size, &shape, false); err != nil || facts.Content == "" {
			t.Errorf("a byte at %d: %+v, %v", at, facts, err)
		}
	}
	disk := mdtest.NewImage(size)
	if err := createMeta(disk, shape, 77, &protocol.ChecksumRequest{}, protocol.SpareRoom{}); err != nil {
		t.Fatal(err)
	}
	if facts, err := examine(disk, size, &shape, true); err != nil || *facts != (protocol.DiskFacts{Size: size, HasMeta: true, Stamp: 77}) {
		t.Errorf("the meta data of an earlier run: %+v, %v", facts, err)
	}
	if facts, err := examine(disk, size, nil, true); err != nil || !facts.HasMeta || facts.Stamp != 0 {
		t.Errorf("internal meta data where external ones are asked for: %+v, %v", facts, err)
	}
}
