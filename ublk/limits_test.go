package ublk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/urbd/urbd/ublk/uapi"
)

// sysfs makes a disk's directory with a partition in it.
func sysfs(t *testing.T, attrs map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "sda")
	for _, d := range []string{"queue", "sda1"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range attrs {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

var ssd = map[string]string{
	"ro": "0", "sda1/ro": "1", "sda1/partition": "1",
	"queue/logical_block_size": "512", "queue/physical_block_size": "4096",
	"queue/minimum_io_size": "4096", "queue/optimal_io_size": "0",
	"queue/max_sectors_kb": "1280", "queue/discard_granularity": "4096",
	"queue/discard_max_bytes": "2147450880", "queue/write_zeroes_max_bytes": "0",
	"queue/write_cache": "write back", "queue/rotational": "0",
}

func TestReadLimits(t *testing.T) {
	dir := sysfs(t, ssd)
	want := Limits{
		LogicalBlock: 512, PhysicalBlock: 4096, IOMin: 4096, MaxIO: 1280 << 10,
		DiscardGranularity: 4096, MaxDiscard: 2147450880, VolatileCache: true,
	}
	got, err := readLimits(dir)
	if d := cmp.Diff(want, got); d != "" || err != nil {
		t.Errorf("disk: %v %s", err, d)
	}
	want.ReadOnly = true
	got, err = readLimits(filepath.Join(dir, "sda1"))
	if d := cmp.Diff(want, got); d != "" || err != nil {
		t.Errorf("partition: %v %s", err, d)
	}
	if err := os.Remove(filepath.Join(dir, "queue/write_cache")); err != nil {
		t.Fatal(err)
	}
	if _, err := readLimits(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing attribute: %v", err)
	}
	if _, err := LowerLimits(dir); err == nil {
		t.Error("a directory has limits")
	}
}

func TestStack(t *testing.T) {
	l := Limits{LogicalBlock: 512, PhysicalBlock: 512, IOMin: 512, MaxIO: 1 << 20, MaxDiscard: 1 << 20, VolatileCache: true}
	peer := Limits{LogicalBlock: 4096, PhysicalBlock: 4096, MaxIO: 128 << 10, ReadOnly: true}
	want := Limits{LogicalBlock: 4096, PhysicalBlock: 4096, IOMin: 512, MaxIO: 128 << 10, MaxDiscard: 1 << 20, VolatileCache: true, ReadOnly: true}
	if d := cmp.Diff(want, l.Stack(peer)); d != "" {
		t.Error(d)
	}
	if d := cmp.Diff(l, l.Stack(Limits{})); d != "" {
		t.Errorf("stacked on nothing: %s", d)
	}
	if got := (Limits{}).Stack(peer).MaxIO; got != peer.MaxIO {
		t.Errorf("diskless: largest request %d", got)
	}
}

func TestBufBytes(t *testing.T) {
	for _, tt := range []struct{ lower, want, got uint32 }{
		{0, 128 << 10, 128 << 10},
		{64 << 10, 128 << 10, 64 << 10},
		{1 << 20, 100001, 98304},
		{512, 128 << 10, 4096},
		{0, 1 << 31, 32 << 20},
	} {
		if n := (Limits{MaxIO: tt.lower}).BufBytes(tt.want); n != tt.got {
			t.Errorf("%d over a disk of %d: %d, want %d", tt.want, tt.lower, n, tt.got)
		}
	}
}

func TestParams(t *testing.T) {
	for _, tt := range []struct {
		name    string
		l       Limits
		sectors uint64
		want    uapi.Params
	}{
		{"nothing known", Limits{}, 7, uapi.Params{
			Types: uapi.ParamTypeBasic,
			Basic: uapi.ParamBasic{LogicalBSShift: 9, PhysicalBSShift: 9, IOMinShift: 9, IOOptShift: 9, MaxSectors: 256, DevSectors: 7},
		}},
		{"ssd with a cache", Limits{LogicalBlock: 512, PhysicalBlock: 4096, IOMin: 4096, IOOpt: 192 << 10, DiscardGranularity: 4096, MaxDiscard: 1 << 40, MaxWriteZeroes: 1 << 20, VolatileCache: true}, 8, uapi.Params{
			Types:   uapi.ParamTypeBasic | uapi.ParamTypeDiscard,
			Basic:   uapi.ParamBasic{Attrs: uapi.AttrVolatileCache | uapi.AttrFUA, LogicalBSShift: 9, PhysicalBSShift: 12, IOMinShift: 12, IOOptShift: 16, MaxSectors: 256, DevSectors: 8},
			Discard: uapi.ParamDiscard{Granularity: 4096, MaxSectors: 1 << 21, MaxWriteZeroesSectors: 2048, MaxSegments: 1},
		}},
		{"4Kn, write-through, zeroes only", Limits{LogicalBlock: 4096, MaxWriteZeroes: 10000, Rotational: true, ReadOnly: true}, 16, uapi.Params{
			Types:   uapi.ParamTypeBasic | uapi.ParamTypeDiscard,
			Basic:   uapi.ParamBasic{Attrs: uapi.AttrReadOnly | uapi.AttrRotational, LogicalBSShift: 12, PhysicalBSShift: 12, IOMinShift: 12, IOOptShift: 12, MaxSectors: 256, DevSectors: 16},
			Discard: uapi.ParamDiscard{Granularity: 4096, MaxWriteZeroesSectors: 16, MaxSegments: 1},
		}},
	} {
		got, err := tt.l.Params(tt.sectors, 128<<10)
		if err != nil || got != tt.want {
			t.Errorf("%s: %v\n got %+v\nwant %+v", tt.name, err, got, tt.want)
		}
	}
	for _, tt := range []struct {
		l       Limits
		sectors uint64
	}{
		{Limits{LogicalBlock: 8192}, 16}, {Limits{LogicalBlock: 520}, 16},
		{Limits{LogicalBlock: 4096}, 7},
	} {
		if p, err := tt.l.Params(tt.sectors, 4096); err == nil {
			t.Errorf("%+v of %d sectors: %+v", tt.l, tt.sectors, p)
		}
	}
}
