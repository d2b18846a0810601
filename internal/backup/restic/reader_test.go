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
)

// A folder stands in for the mount.
func TestReaderReusesItsBuffers(t *testing.T) {
	const count = 8
	p, dir := &pieces{Size: count*mib - 512, PieceSize: mib}, t.TempDir()
	var want [count][]byte
	for index := range int64(count) {
		_, length := p.place(index)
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
	r := &Reader{state: &state{}, mount: &mount{root: root}, isWhole: map[pieceID]bool{}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for dice, round := rand.New(rand.NewPCG(1, 1)), 0; round < 100; round++ {
		index := dice.Int64N(count)
		data, err := r.piece(t.Context(), pieceID{p, index}, []int64{dice.Int64N(count), dice.Int64N(count)})
		if r.running.Wait(); err != nil || !bytes.Equal(data, want[index]) {
			t.Fatalf("in round %d, piece %d has other data (%v)", round, index, err)
		}
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > count*mib {
		t.Errorf("it has allocated %d MiB", (after.TotalAlloc-before.TotalAlloc)/mib)
	}
}
