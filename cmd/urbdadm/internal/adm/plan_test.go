package adm

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/replication/md"
)

func TestSlotsFor(t *testing.T) {
	const disk, client = true, false
	for name, c := range map[string]struct {
		slots         uint32
		seen, unseen  []int // The owners of slots.
		peers         map[int]bool
		hosts, forget []int
		missing       int
	}{
		"a free slot":                      {slots: 2, seen: []int{1}, peers: map[int]bool{1: disk, 2: disk}},
		"a third disk for a pair":          {slots: 1, seen: []int{1}, peers: map[int]bool{1: disk, 2: disk}, missing: 1},
		"a client needs none":              {slots: 1, seen: []int{1}, peers: map[int]bool{1: disk, 2: client}},
		"a client gives its slot up":       {slots: 1, unseen: []int{1}, peers: map[int]bool{1: client, 2: disk}},
		"a client that had a disk":         {slots: 1, seen: []int{1}, peers: map[int]bool{1: client, 2: disk}, missing: 1},
		"a replaced node":                  {slots: 2, seen: []int{1, 2}, peers: map[int]bool{1: disk, 3: disk}, forget: []int{2}},
		"nobody is forgotten without need": {slots: 3, seen: []int{1, 2}, peers: map[int]bool{1: disk, 3: disk}},
		"a configured host is kept longer": {slots: 2, seen: []int{1, 2}, peers: map[int]bool{3: disk}, hosts: []int{1}, forget: []int{2}},
	} {
		sb := md.Superblock{Version: md.V09, MaxPeers: c.slots}
		for id := range sb.Peers {
			sb.Peers[id].BitmapIndex = int32(slices.Index(slices.Concat(c.seen, c.unseen), id))
			if slices.Contains(c.seen, id) {
				sb.Peers[id].Flags = md.PeerDeviceSeen
			}
		}
		var hosts []*config.Host
		for _, id := range c.hosts {
			hosts = append(hosts, &config.Host{NodeID: id})
		}
		if forget, missing := slotsFor(&sb, c.peers, hosts); !slices.Equal(forget, c.forget) || missing != c.missing {
			t.Errorf("%s: forget %v, %d missing; want %v, %d", name, forget, missing, c.forget, c.missing)
		}
	}
}

// drbdadm is the reference for which commands need a disk. It skips such a resource under "all".
func TestCommandsThatNeedADisk(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "gamma")
	for _, name := range []string{"create-md", "invalidate", "resize", "attach", "wipe-md", "dump-md", "apply-al", "disk-options", "get-gi"} {
		compare(t, "-c", "testdata/adjust.conf", "-d", name, "r0")
		if _, stderr, code := ours("-c", "testdata/adjust.conf", "-d", name, "all"); code != 0 {
			t.Errorf("%s all: exit code %d\n%s", name, code, stderr)
		}
	}
}
