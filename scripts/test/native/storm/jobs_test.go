package storm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// jobs are the kinds of planned work. A job returns false, and does nothing, if it does not fit the
// cluster as it is. A cluster keeps at least three nodes and two disks, which the strikes need.
var jobs = []func(*work) bool{
	(*work).addNode, (*work).replaceNode, (*work).removeNode, (*work).addVolume, (*work).removeVolume,
	(*work).grow, (*work).changeNodeID, (*work).makeClient, (*work).giveDisk,
}

const (
	nodeIDs   = 32
	growByMB  = 4
	smallSize = "16M" // The size of the second volume.
)

// secondary draws a node that does not run the service.
func (w *work) secondary() *member { return oneOf(w.r, w.except(w.service.node)...) }

// spare returns a machine that is no member, or nil.
func (w *work) spare() *member {
	for _, m := range w.machines {
		if !slices.Contains(w.members, m) {
			return m
		}
	}
	return nil
}

// canSpare tells whether the options let the service go on while m has no good disk.
func (w *work) canSpare(m *member) bool {
	return !m.hasDisk() || !w.setup.redundancy || len(w.disks) > 2
}

func (w *work) newID() int {
	w.usedIDs++
	return w.usedIDs - 1
}

// join makes a machine a member. It has no memory of an earlier membership.
func (w *work) join(m *member, id int, diskful bool) {
	m.Run("sh", "-c", "rm -rf /var/lib/urbd/*")
	m.id, m.diskful, m.oldDiskFits = id, diskful, false
	w.setMembers(append(w.except(m), m))
	w.note("%s joins as node %d, with a disk: %v", m.name, id, diskful)
	if diskful {
		w.prepareDisks(m)
	}
}

// prepareDisks has a node get empty disks before its adjust, as LINSTOR makes them or by a plain create-md.
func (w *work) prepareDisks(m *member) {
	plain := w.r.IntN(2) == 0
	w.prepare[m] = func() {
		m.restore(image{})
		if plain {
			m.createPlainMetaData(0)
		} else {
			m.createMetaData(false)
		}
		if w.volumes > 1 {
			m.createPlainMetaData(1)
		}
	}
}

func (w *work) addNode() bool {
	m := w.spare()
	if m == nil || w.usedIDs == nodeIDs {
		return false
	}
	w.begin("add a node", m)
	w.join(m, w.newID(), w.r.IntN(3) > 0)
	w.adjustAll()
	return true
}

// replaceNode puts another machine in the place of a node that is dead or still running. The
// successor of a dead node may also have its address or its node-id.
func (w *work) replaceNode() bool {
	old, successor := w.secondary(), w.spare()
	if !w.canSpare(old) || w.usedIDs == nodeIDs {
		return false
	}
	if successor != nil && w.r.IntN(2) == 0 {
		w.begin("replace a running node", old)
		w.setMembers(w.except(old))
		w.join(successor, w.newID(), old.hasDisk())
		w.adjustAll(func() { w.takeDown(old) })
		return true
	}
	if !w.mayStop(old) {
		return false
	}
	w.count("planned work: replace a dead node")
	w.note("planned work: replace a dead node: %v", old)
	w.powerOff(w.r.Uint64(), old)
	w.awaitLoss(old)
	old.Reconnect()
	old.boot()
	if successor == nil || w.r.IntN(2) == 0 {
		successor = old
	}
	id := old.id
	if w.r.IntN(2) == 0 {
		id = w.newID()
	}
	w.setMembers(w.except(old))
	w.join(successor, id, old.hasDisk())
	w.adjustAll()
	return true
}

func (w *work) removeNode() bool {
	m := w.secondary()
	if len(w.members) == 3 || m.hasDisk() && len(w.disks) == 2 {
		return false
	}
	w.begin("remove a node", m)
	w.setMembers(w.except(m))
	w.adjustAll(func() { w.takeDown(m) })
	return true
}

// takeDown stops a node that leaves for good. Unlike adjust, down is not refused for the sake of
// quorum, so the administrator asks first if another node is away.
func (w *work) takeDown(m *member) {
	if w.away == nil || w.mayStop(m) {
		w.must(m, "down")
		return
	}
	w.bringBackAsItWas(func() {
		if !until(lab.Scale(stuckAfter), func() bool { return w.mayLeaveInOrder(m) }) {
			w.fail("%s may not leave although all nodes are back:%s", m.name, w.picture())
		}
		w.must(m, "down")
	})
}

func (w *work) changeNodeID() bool {
	m := w.secondary()
	if !w.canSpare(m) || w.usedIDs == nodeIDs {
		return false
	}
	w.begin("change a node-id", m)
	m.id, m.oldDiskFits = w.newID(), false
	w.adjustAll()
	return true
}

func (w *work) makeClient() bool {
	if len(w.disks) == 2 {
		return false
	}
	m := oneOf(w.r, w.disks...)
	w.begin("make a node a client", m)
	m.diskful, m.oldDiskFits = false, w.volumes == 1
	w.setMembers(w.members)
	w.adjustAll()
	return true
}

// giveDisk gives a client an empty disk, or the one that it had before.
func (w *work) giveDisk() bool {
	clients := w.except(w.disks...)
	if len(clients) == 0 {
		return false
	}
	m := oneOf(w.r, clients...)
	w.begin("give a client a disk", m)
	m.diskful = true
	w.setMembers(w.members)
	if !m.oldDiskFits || w.volumes > 1 {
		w.prepareDisks(m)
	}
	w.adjustAll()
	return true
}

// addVolume ends with a write to the new volume.
func (w *work) addVolume() bool {
	if w.volumes > 1 {
		return false
	}
	w.checkPromise(false)
	w.begin("add a volume", nil)
	w.volumes++
	for _, m := range w.disks {
		w.prepare[m] = func() { m.createPlainMetaData(1) }
	}
	w.adjustAll()
	w.bringBack()
	first := oneOf(w.r, w.disks...)
	if !w.t.Failed() && !until(lab.Scale(stuckAfter), func() bool { return w.allDisksAre("1", "Inconsistent") }) {
		w.fail("the nodes do not see each other's new volume:%s", w.picture())
	}
	if !w.t.Failed() && !first.try("urbdadm", "new-current-uuid", "--clear-bitmap", native.Resource+"/1") {
		w.fail("the new volume can't be declared empty:%s", w.picture())
	}
	if w.awaitWhole() {
		if err := writeAndRead(w.service.node.Socket(minor + 1)); err != nil {
			w.fail("the new volume: %v%s", err, w.picture())
		}
		w.checkPromise(true)
	}
	return true
}

func writeAndRead(socket string) error {
	volume, err := native.Dial(socket)
	if err != nil {
		return err
	}
	defer volume.Close()
	defer time.AfterFunc(lab.Scale(stuckAfter), func() { _ = volume.Close() }).Stop() // That ends a request which hangs.
	written, read := filledWith(0x5a), make([]byte, blockSize)
	if err := errors.Join(volume.Do(native.Write, 0, 0, written), volume.Do(native.Read, 0, 0, read)); err != nil {
		return err
	}
	if !bytes.Equal(read, written) {
		return fmt.Errorf("a block reads as %x...", read[:16])
	}
	return nil
}

func (w *work) removeVolume() bool {
	if w.volumes == 1 {
		return false
	}
	w.begin("remove a volume", nil)
	w.volumes--
	w.adjustAll()
	return true
}

// grow fills the new space of each disk differently, so the comparison of the disks shows a resync
// that was left out. If a node has missed the resize, the command is repeated.
func (w *work) grow() bool {
	w.begin("grow the volume", nil)
	before := w.service.node.Figures(0).Size
	w.diskMB += growByMB
	for i, m := range w.machines {
		m.Disk(0).Grow(w.diskMB, byte(i))
	}
	asked := oneOf(w.r, slices.DeleteFunc(slices.Clone(w.disks), func(m *member) bool { return m == w.away })...)
	// The volume may grow by itself when the last disk is back. The resync of the new space then refuses a resize.
	resize := func(mayGrowByItself bool) {
		if !asked.try("urbdadm", "resize", native.Resource+"/0") && !(mayGrowByItself && asked.Figures(0).Size > before) {
			w.fail("%s: resize has failed:%s", asked.name, w.picture())
		}
	}
	resize(false)
	if waits := asked.Figures(0).Size == before; w.away != nil && w.awaitWhole() {
		resize(waits)
	}
	for _, m := range w.members {
		grown := func() bool {
			size := m.Figures(0).Size
			return size > before && size == asked.Figures(0).Size
		}
		if !w.t.Failed() && !until(lab.Scale(stuckAfter), grown) {
			w.fail("the volume had %d KiB, and has %d KiB on %s", before, m.Figures(0).Size, m.name)
		}
	}
	return true
}
