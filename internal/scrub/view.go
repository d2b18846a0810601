package scrub

import (
	"context"
	"fmt"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication/checksum"
)

// This file has what a manager sees of its resource.

// Resource is what a Manager needs from the daemon.
type Resource interface {
	View() View
	Copies(volume uint32) repair.Volume
	// BlockOnDisk reads 4 KiB of our disk, whatever its state is, and checks nothing. It may hang.
	BlockOnDisk(volume uint32, offset uint64) ([]byte, error)
	// Latencies counts the requests that applications on this node have had answered.
	Latencies(ctx context.Context) (Latencies, error)
	// AskChecksums has our disk survey the region, or backfill the page, at an offset.
	AskChecksums(ctx context.Context, volume uint32, kind checksum.Kind, offset uint64) (checksum.Result, error)
	// NoteChecksumsFaults passes the new faults of our disk's checksums to Manager.CountFaults.
	NoteChecksumsFaults(ctx context.Context, volume uint32) error
	// Repair compares a range, has the Primary repair what needs no administrator, and stores a finding for the rest.
	Repair(ctx context.Context, volume uint32, r repair.Range) error
	Send(ctx context.Context, node uint8, n Note) error
}

// View is the state of a resource at one moment. A set of nodes has a bit for each node-id.
type View struct {
	Home      *statefile.Home // It has the record and the saved blocks, unless the daemon stores nothing.
	Self      uint8
	Names     map[uint8]string
	Primaries uint32
	Connected uint32   // The peers that are connected.
	Capable   uint32   // Those of them that support scrubs.
	Volumes   []Volume // In the order of their numbers.
}

// Volume is a volume in a View.
type Volume struct {
	Number    uint32
	Bytes     uint64
	Disks     uint32 // The nodes that are configured to have a disk.
	Good      uint32 // Those of them that are UpToDate and in reach.
	Stamp     uint64 // It names the meta data of our disk. It is 0 without a disk.
	Rate      uint64 // The limit that the options set, in bytes per second, or 0.
	Checksums Checksums
}

func nodeSet(nodes ...uint8) (set uint32) {
	for _, node := range nodes {
		set |= 1 << node
	}
	return set
}

func first(set uint32) uint8 { return uint8(bits.TrailingZeros32(set)) }

func (v *View) name(node uint8) string { return prose.Node(v.Names[node], node) }

func (v *View) onlyPrimary() (node uint8, ok bool) {
	return first(v.Primaries), bits.OnesCount32(v.Primaries) == 1
}

func (v *View) isOnlyPrimary() bool { return v.Primaries == nodeSet(v.Self) }

func (v *View) reaches(node uint8) bool { return (v.Connected|nodeSet(v.Self))&nodeSet(node) != 0 }

// runner returns the node that is responsible for a scrub. A one-off job stays on the node that was Primary when it was given.
func (v *View) runner(s *control.Scrub) uint8 {
	if primary, ok := v.onlyPrimary(); ok && !s.Options.IsOneOff() {
		return primary
	}
	return s.Node
}

// obstacle is what keeps a scrub from running for now.
type obstacle string

func (o obstacle) Error() string { return string(o) }

// checkPrograms returns an obstacle if a node that has to take part cannot.
func (v *View) checkPrograms() error {
	needed := v.Primaries
	for _, vol := range v.Volumes {
		needed |= vol.Good
	}
	if unable := needed & v.Connected &^ v.Capable; unable != 0 {
		return obstacle(v.name(first(unable)) + " runs kernel DRBD, which cannot take part in a scrub")
	}
	return nil
}

// checkDisks returns an obstacle unless all configured disks can be compared.
func (v *View) checkDisks() error {
	if len(v.Volumes) == 0 {
		return obstacle("the resource has no volume")
	}
	for _, vol := range v.Volumes {
		switch missing := vol.Disks &^ vol.Good; {
		case missing != 0 && !v.reaches(first(missing)):
			return obstacle(fmt.Sprintf("%s is not connected to %s", v.name(first(missing)), v.name(v.Self)))
		case missing != 0:
			return obstacle(fmt.Sprintf("the disk of %s for volume %d is not UpToDate", v.name(first(missing)), vol.Number))
		case vol.Good == 0 || vol.Bytes == 0:
			return obstacle(fmt.Sprintf("volume %d has no UpToDate disk", vol.Number))
		}
	}
	return v.checkPrograms()
}

func (v *View) volume(number uint32) (Volume, bool) {
	if i := slices.IndexFunc(v.Volumes, func(vol Volume) bool { return vol.Number == number }); i >= 0 {
		return v.Volumes[i], true
	}
	return Volume{}, false
}

// volumeAt returns the first volume that has bytes at or after a position.
func (v *View) volumeAt(p control.ScrubPosition) (Volume, bool) {
	i := slices.IndexFunc(v.Volumes, func(vol Volume) bool { return vol.Number > p.Volume || vol.Number == p.Volume && p.Offset < vol.Bytes })
	if i < 0 {
		return Volume{}, false
	}
	return v.Volumes[i], true
}

// measure returns how many bytes come before a position, and how many there are in all.
func (v *View) measure(p control.ScrubPosition) (before, all uint64) {
	for _, vol := range v.Volumes {
		all += vol.Bytes
		if vol.Number < p.Volume {
			before += vol.Bytes
		} else if vol.Number == p.Volume {
			before += min(p.Offset, vol.Bytes)
		}
	}
	return before, all
}

// stamps returns the stamps of our disks, by volume.
func (v *View) stamps() gossip.Stamps {
	all := gossip.Stamps{}
	for _, vol := range v.Volumes {
		if vol.Stamp != 0 {
			all[vol.Number] = vol.Stamp
		}
	}
	return all
}

// dir returns the folder of the saved blocks, for whoever only reads them. It is empty if the daemon stores nothing.
func (v View) dir() string {
	if !v.Home.Stores() {
		return ""
	}
	return v.Home.Path(statefile.Scrubs)
}
