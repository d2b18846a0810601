package engine

import (
	"testing"

	"github.com/urbd/urbd/replication/checksum"
)

func TestSumCacheIsSharedWithinItsLimit(t *testing.T) {
	const limit = 100
	cache, now := NewChecksumCache(limit*checksum.BlockBytes), int64(1)
	area, _ := checksum.AreaBelow(1 << 40)
	open := func() *checksumMemory {
		m, err := cache.open(area, &now, false)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { m.arena.Close() })
		return m
	}
	takeAll := func(m *checksumMemory) (blocks [][]byte) {
		for b := m.Take(); b != nil; b = m.Take() {
			blocks = append(blocks, b)
		}
		return blocks
	}
	first, second := open(), open()
	blocks := takeAll(first)
	if len(blocks) != limit+checksum.LeastBlocks || first.Surplus() != 0 {
		t.Fatalf("a disk that has the cache to itself gets %d blocks, and is to give back %d", len(blocks), first.Surplus())
	}
	if n := len(takeAll(second)); n != checksum.LeastBlocks || first.Surplus() != limit/2 {
		t.Fatalf("a disk that comes second gets %d blocks, and the first is to give back %d", n, first.Surplus())
	}
	for _, b := range blocks[:limit/2] {
		first.Give(b)
	}
	if again, now := len(takeAll(first)), len(takeAll(second)); again != 0 || now != limit/2 {
		t.Fatalf("of what was given back the first disk gets %d blocks, and the second %d", again, now)
	}
}
