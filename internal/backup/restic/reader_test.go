package restic

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
)

// A folder stands in for the mount.
func TestReaderReusesItsBuffers(t *testing.T) {
	const count = 8
	p, dir := &pieces{Size: count*mib - 512, PieceSize: mib}, t.TempDir()
	var want [count][]byte
	for index := range int64(count) {
		_, length := p.byteRange(index)
		want[index] = bytes.Repeat([]byte{byte(1 + index)}, int(length))
		p.entries = append(p.entries, entry{1, sha256.Sum256(want[index])})
		path := filepath.Join(dir, p.path(index))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, want[index], 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	r := &Reader{backup: &backup{}, mount: &mount{root: root}, isVerified: map[pieceID]bool{}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for dice, round := rand.New(rand.NewPCG(1, 1)), 0; round < 100; round++ {
		index := dice.Int64N(count)
		data, err := r.piece(t.Context(), pieceID{p, index}, []int64{dice.Int64N(count), dice.Int64N(count)})
		r.running.Wait()
		if err != nil || !bytes.Equal(data, want[index]) {
			t.Fatalf("in round %d, piece %d has other data (%v)", round, index, err)
		}
	}
	runtime.ReadMemStats(&after)
	if after.TotalAlloc-before.TotalAlloc > count*mib {
		t.Errorf("it has allocated %d MiB", (after.TotalAlloc-before.TotalAlloc)/mib)
	}
}

func TestReaderHandsOnOnlyPiecesThatFit(t *testing.T) {
	good, dir := bytes.Repeat([]byte{1}, mib), t.TempDir()
	p := &pieces{Size: 2 * mib, PieceSize: mib, entries: []entry{{1, sha256.Sum256(good)}, {1, sha256.Sum256(good)}}}
	for index, data := range [][]byte{good, bytes.Repeat([]byte{2}, mib)} {
		path := filepath.Join(dir, p.path(int64(index)))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	root, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	r := &Reader{backup: &backup{}, table: &table{Volumes: []*pieces{p}}, mount: &mount{root: root}, isVerified: map[pieceID]bool{}}
	var got []byte
	err = r.Read(t.Context(), 0, func(b *block.Batch) error {
		return b.Each(func(_ block.Run, data []byte, _ []block.Hash) error { got = append(got, data...); return nil })
	})
	if !errors.Is(err, model.ErrDamaged) || !bytes.Equal(got, good) {
		t.Errorf("it has handed on %d bytes, and ended with %v", len(got), err)
	}
}
