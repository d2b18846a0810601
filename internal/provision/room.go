package provision

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file lets a disk hold a volume that a disk of the same size has held beside fewer bitmap slots. Each bit of the
// bitmap on disk then stands for more than 4 KiB, and the slots stay. A bit in memory and on the wire still stands for
// 4 KiB, so only a resync after a restart copies more.

// coarsestBit is the most bytes that the format allows for a bit.
const coarsestBit = 1 << 20

// fitted returns the finest shape, from s on, that leaves need bytes for data. If none does, it returns the coarsest.
func fitted(s md.Shape, need uint64) md.Shape {
	for s.Placement == md.Internal && roomOf(s) < need && s.BytesPerBit < coarsestBit {
		s.BytesPerBit *= 2
	}
	return s
}

func roomOf(s md.Shape) uint64 {
	l, err := s.Layout()
	if err != nil {
		return 0
	}
	return l.MaxData.Bytes()
}

// Room is the plan to grow the volumes of a resource, of which this node is Primary, within their disks.
type Room struct {
	Notes []string // They say what is done to each disk.

	crew  *crew
	needs map[int]uint64
}

// PlanRoom asks all nodes whether their disks can hold so many bytes of each volume. It changes nothing.
func PlanRoom(resource string, needs map[int]uint64, stderr io.Writer) (_ *Room, err error) {
	r := &Room{crew: &crew{resource: resource, stderr: stderr}, needs: needs}
	if err = r.crew.gather(nil); err == nil {
		err = r.crew.lock()
	}
	for _, p := range r.crew.all {
		if err == nil && (p.session == nil || p.State == nil || len(p.peerNames(isConnected)) < len(p.peerNames(anyConnection))) {
			err = fmt.Errorf("%s has to be up and connected, and 'ssh %[1]s true' has to work from here", p.name)
		}
	}
	for i := 0; err == nil && i < len(r.crew.all); i++ {
		var reply *reply
		if reply, err = r.crew.all[i].session.ask(request{Step: stepRoom, Start: &startRequest{Needs: needs, IsTrial: true}}); err == nil {
			r.Notes = append(r.Notes, reply.Start.Notes...)
		}
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Make changes one node after the other, and the Primary last. No data are lost if it is interrupted.
func (r *Room) Make() error {
	lead := r.crew.lead
	others := slices.DeleteFunc(slices.Clone(r.crew.all), func(p *participant) bool { return p == lead })
	for _, p := range append(others, lead) {
		if _, err := p.session.ask(request{Step: stepRoom, Start: &startRequest{Needs: r.needs}}); err != nil {
			return fmt.Errorf("%w\nBring %s up on all nodes, make this one Primary, and repeat the command", err, r.crew.resource)
		}
	}
	return nil
}

// Close lets the nodes go.
func (r *Room) Close() { r.crew.close() }

// makeRoom is the agent's side. The Primary also grows the volumes.
func (a *agent) makeRoom(q *startRequest) (notes []string, err error) {
	r, err := a.running()
	if err != nil {
		return nil, err
	}
	tight := map[string]uint64{}
	for _, v := range attachedVolumes(r) {
		need := q.Needs[v.Number]
		if need == 0 {
			continue
		}
		bytesPerBit, losesSums, err := coarsen(v, need, true)
		if err != nil {
			return nil, err
		}
		if losesSums {
			notes = append(notes, fmt.Sprintf("%s on %s gives up its checksums until it has grown.", v.Disk, a.survey.Name))
		}
		if bytesPerBit != 0 {
			tight[v.Disk] = need
			notes = append(notes, fmt.Sprintf("%s is taken down for a moment, and the bitmap on %s gets one bit for each %d KiB.", a.survey.Name, v.Disk, bytesPerBit>>10))
		}
	}
	if q.IsTrial {
		return notes, nil
	}
	if len(tight) > 0 {
		if err := run(a.self, "down", a.job.Resource); err != nil {
			return nil, err
		}
		for disk, need := range tight {
			_, _, failure := coarsen(volume{Disk: disk}, need, false)
			err = errors.Join(err, failure)
		}
		if err = errors.Join(err, run(a.self, "up", a.job.Resource)); err == nil {
			err = a.awaitPeers()
		}
	}
	if err != nil || r.Info.Role != genl.RolePrimary {
		return nil, err
	}
	if err := a.runSoon("primary"); err != nil {
		return nil, err
	}
	if err := a.runSoon("resize"); err != nil {
		return nil, err
	}
	return nil, a.takeRoomOfSums(q.Needs)
}

// takeRoomOfSums grows the volumes that are still too small. A disk gives up its checksums only for a resize that names
// a size. The second resize takes that limit away again.
func (a *agent) takeRoomOfSums(needs map[int]uint64) error {
	r, err := a.running()
	if err != nil {
		return err
	}
	for _, d := range r.Devices {
		need := needs[int(d.Volume)]
		if d.Stats.Size<<9 >= need || d.Disk == nil || d.Disk.DiskSize != 0 {
			continue
		}
		name := fmt.Sprintf("%s/%d", a.job.Resource, d.Volume)
		if err := a.retry("resize", name, fmt.Sprintf("--size=%ds", need>>9)); err != nil {
			return err
		}
		if err := a.retry("resize", name); err != nil {
			return err
		}
	}
	return nil
}

// coarsen gives a disk the bitmap that leaves need bytes, and returns its bytes per bit. That is 0 if the disk has the room.
// losesSums says that the disk has checksums, and that even this bitmap leaves no room for them.
func coarsen(v volume, need uint64, isTrial bool) (bytesPerBit uint32, losesSums bool, _ error) {
	mode := os.O_RDWR
	if isTrial {
		mode = os.O_RDONLY
	}
	dev, err := openDisk(v.Disk, mode, false)
	if err != nil {
		return 0, false, err
	}
	defer dev.Close()
	tooSmall := fmt.Errorf("%s is too small even beside the smallest meta data. Make it larger", v.Disk)
	switch {
	case dev.size < need:
		return 0, false, tooSmall
	case v.MetaDisk != "":
		return 0, false, nil
	case dev.busy && !isTrial:
		return 0, false, errInUse(v.Disk)
	}
	f, err := mdfile.Open(mdfile.Place{Device: dev, Placement: md.Internal, Capacity: dev.size})
	if err != nil {
		return 0, false, fmt.Errorf("%s: %w. Run 'urbdadm resize' if the disk has grown", v.Disk, err)
	}
	shape := fitted(f.Super.Shape(md.Internal, dev.size), need)
	losesSums = f.Super.Seal.IsDrawn() && (&sumsWish{Needs: need}).roomBeside(shape) == 0
	switch {
	case roomOf(shape) < need:
		return 0, false, tooSmall
	case shape.BytesPerBit == f.Super.BytesPerBit:
		return 0, losesSums, nil
	case !isTrial:
		_, err = f.Coarsen(shape.BytesPerBit)
	}
	return shape.BytesPerBit, losesSums, err
}
