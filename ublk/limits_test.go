package ublk

import (
	"testing"

	"github.com/urbd/urbd/ublk/uapi"
)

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
