package device

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

func TestScenario_protocol_a_io(t *testing.T) {
	c := native.New(t, native.Options{Protocol: "A", DiskMB: diskMB})
	var load native.Load
	for round := range 5 {
		n, minor := c.Nodes[round%2], native.Minor(round%2, 0)
		n.Run("urbdadm", "primary", r0)
		load.Start(n, minor, uint64(round))
		for range 10 {
			load.Await(t)
		}
		load.End(t)
		n.Run("urbdadm", "secondary", r0) // a flush does not wait for the peer's disk
		c.Compare(&load, nil, minor)
	}
}

// Writes, discards and zeroes that begin and end within pages, and cross extents.
func TestScenario_unusual_bios(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: diskMB})
	volume, err := native.Dial(c.Nodes[0].Socket(native.Minor(0, 0)))
	must(t, err)
	defer volume.Close()
	const from = 4<<20 - 8192
	want, got, random := make([]byte, 2<<20), make([]byte, 2<<20), rand.NewChaCha8([32]byte{})
	for _, command := range []uint16{native.Write, native.Trim, native.Zeroes} {
		for _, x := range []struct{ at, n int }{{512, 512}, {3584, 1024}, {0, 4608}, {7680, 4096}, {1536, 1<<20 + 512}} {
			_, _ = random.Read(want)
			must(t, volume.Do(native.Write, 0, from, want))
			part := want[x.at:][:x.n]
			clear(part)
			if command == native.Write {
				_, _ = random.Read(part)
			}
			must(t, volume.Do(command, native.FUA, from+int64(x.at), part), volume.Do(native.Read, 0, from, got))
			if !bytes.Equal(got, want) {
				t.Fatalf("command %d at %+v left other data", command, x)
			}
			lab.SameData(t, c.Nodes[0].Disk(0), c.Nodes[1].Disk(0), dataSize)
		}
	}
	if err := volume.Do(native.Write, 0, 100, want[:512]); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("a write within a sector: %v", err)
	}
}

// The Secondary's disk takes a page at a time. What it gets in parts is written whole, and a
// request of which one part fails has failed.
func TestScenario_multi_bio_peer_reqs(t *testing.T) {
	c := native.New(t, native.Options{Faults: true, DiskMB: diskMB})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	b.Run("urbdadm", "down", r0)
	limit := filepath.Join("/sys/block", filepath.Base(b.Disk(0).Raw), "queue/max_sectors_kb")
	was, err := os.ReadFile(limit)
	must(t, err, os.WriteFile(limit, []byte("4"), 0))
	defer func() { must(t, os.WriteFile(limit, was, 0)) }() // a loop device keeps it for its next user
	volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
	must(t, err)
	defer volume.Close()
	b.Run("urbdadm", "up", r0)
	c.InSync()
	data := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	must(t, volume.Do(native.Write, native.FUA, 512, data))
	lab.SameData(t, a.Disk(0), b.Disk(0), dataSize)

	must(t, b.Disk(0).Fault().Set(fault.DiskFault{Write: syscall.EIO, From: 64 << 10, To: 68 << 10}))
	must(t, volume.Do(native.Write, native.FUA, 0, data))
	b.Await("the loss of its disk", func(s *native.Status) bool { return s.Disks["0"] == "Diskless" })
	must(t, b.Disk(0).Fault().Set(fault.DiskFault{}))
	b.Run("urbdadm", "attach", r0)
	c.InSync()
	lab.SameData(t, a.Disk(0), b.Disk(0), dataSize)
}
