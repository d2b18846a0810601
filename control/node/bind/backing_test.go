package bind_test

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/bind/bindtest"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
)

// With external meta data, nothing but the flush of OpenBacking touches the backing device. The dirty pages of a
// file stand in for the volatile cache of a disk.
func TestOpenBackingFlushesTheData(t *testing.T) {
	n, dir := &node{t: t}, t.TempDir()
	place := bind.Location{Data: filepath.Join(dir, "data"), Meta: filepath.Join(dir, "meta"), Placement: md.FlexExternal, Unlocked: true}
	n.check(os.WriteFile(place.Meta, make([]byte, 1<<20), 0o600))
	n.check(bindtest.Create(place, md.V09, md.Shape{MaxPeers: 1, Ring: actlog.DefaultRing, BytesPerBit: 4096}))
	n.check(os.WriteFile(place.Data, make([]byte, 1<<20), 0o600))
	data, err := os.Open(place.Data)
	n.check(err)
	defer data.Close()
	var cache unix.Cachestat_t
	if err := unix.Cachestat(uint(data.Fd()), &unix.CachestatRange{}, &cache, 0); err != nil || cache.Dirty == 0 {
		t.Skipf("this kernel or file system shows no dirty pages (error %v)", err)
	}

	b, err := bind.OpenBacking(place, replication.DefaultDiskConf())
	n.check(err)
	defer b.Close()
	n.check(unix.Cachestat(uint(data.Fd()), &unix.CachestatRange{}, &cache, 0))
	if left := cache.Dirty + cache.Writeback; left != 0 {
		t.Errorf("%d pages of the backing device are not stable after OpenBacking", left)
	}
}
