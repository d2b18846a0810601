package storm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file has the mistakes that give a node a wrong lower disk, or leave it with a damaged one.

// strangeDisk is a file of zeroes that a node gets in place of its lower disk.
const strangeDisk = "/run/strange-disk"

// withDisk returns the node's configuration with other lower disks for its first volume.
func (m *member) withDisk(data, meta string) string {
	return strings.Replace(m.configuration(), "disk "+m.Disk(0).Path+"; meta-disk internal;", "disk "+data+"; meta-disk "+meta+";", 1)
}

// offerWrongDisk brings a node up with a wrong configuration, and fails the round if the node keeps the disk. The node
// then gets the right one again, and the cluster has to heal.
func (s *strike) offerWrongDisk(m *member, what, wrong, right string) (healed bool) {
	s.note("%s is offered %s", m.name, what)
	s.preferred.Store(m)
	m.WriteFile(confFile, wrong)
	m.adm("up")
	for _, other := range s.except(m) {
		other.stopService()
	}
	s.tempt(m)
	isRefused := func() bool { return m.status().Disks["0"] == "" || m.status().Disks["0"] == "Diskless" }
	if !until(noticeWithin, isRefused) {
		s.fail("%s has accepted %s:%s", m.name, what, s.picture())
		return false
	}
	if !m.mustGoDown() {
		return false
	}
	m.adjustTo(right)
	return s.heal()
}

// replaceOnlyDataDisk gives a node external meta data, and later an empty data disk below them.
func (s *strike) replaceOnlyDataDisk() bool {
	m := s.diskVictim()
	external := m.withDisk(m.Disk(0).Path, m.Disk(1).Path)
	if !s.renewDisk(m, external) || !m.mustGoDown() {
		return true
	}
	m.Run("truncate", "--size", fmt.Sprint(s.diskMB, "M"), strangeDisk)
	defer m.Run("rm", strangeDisk)
	if s.offerWrongDisk(m, "an empty data disk below its meta data", m.withDisk(strangeDisk, m.Disk(1).Path), external) {
		s.renewDisk(m, m.configuration())
	}
	return true
}

// renewDisk empties the lower disk of a node, makes meta data where the configuration has them, and waits for the resync.
func (s *strike) renewDisk(m *member, configuration string) (healed bool) {
	if !m.mustGoDown() {
		return false
	}
	m.WriteFile(confFile, configuration)
	m.restore(image{})
	m.hasExternalMetaData = configuration != m.configuration()
	m.createPlainMetaData(0)
	m.up()
	return s.heal()
}

// swapDisks adds a second volume, and has the two lower disks of a node change their names.
func (s *strike) swapDisks() bool {
	if !s.doJob((*work).addVolume) {
		return true
	}
	m := s.diskVictim()
	first, second := m.Disk(0).Path+";", m.Disk(1).Path+";"
	swapped := strings.NewReplacer(first, second, second, first).Replace(m.configuration())
	if m.mustGoDown() && s.offerWrongDisk(m, "the disk of another volume", swapped, m.configuration()) {
		s.doJob((*work).removeVolume)
	}
	return true
}

// doJob does planned work that a mistake needs, and does not check what it costs the service.
func (s *strike) doJob(job func(*work) bool) (healed bool) {
	s.serviceOn(oneOf(s.r, s.members...))
	w := &work{cluster: s.cluster, r: rand.New(rand.NewPCG(s.r.Uint64(), 0)), service: s.runningService(), prepare: map[*member]func(){}}
	if w.service == nil {
		s.fail("no service runs in a cluster that is whole:%s", s.picture())
		return false
	}
	return job(w) && w.awaitWhole()
}

// offerSmallDisk replaces a lower disk by one of half the size. A node that is up knows the size of the volume, and has
// to refuse the disk. A node that was down may attach it, and its peers then end their connections.
func (s *strike) offerSmallDisk() bool {
	m, wasDown := s.diskVictim(), s.r.IntN(2) == 0
	size := m.Figures(0).Size
	if wasDown && !m.mustGoDown() {
		return true
	}
	if !wasDown && !m.adm("detach") {
		m.owe("attach")
		return true
	}
	m.Run("truncate", "--size", fmt.Sprint(s.diskMB/2, "M"), strangeDisk)
	defer m.Run("rm", strangeDisk)
	s.note("%s is offered a disk that is too small", m.name)
	m.WriteFile(confFile, m.withDisk(strangeDisk, "internal"))
	isMade := m.adm("--max-peers", "7", "--", "--force", "create-md")
	isAttached := m.adm("adjust")
	s.tempt(m)
	if !wasDown && (isMade || isAttached) || m.status().Disks["0"] == "UpToDate" {
		s.fail("%s has accepted a disk that is too small:%s", m.name, s.picture())
		return true
	}
	if wasDown {
		m.mustGoDown()
		for _, other := range s.except(m) {
			other.owe("connect " + m.name)
		}
	}
	m.adjustTo(m.configuration())
	if s.heal() && m.Figures(0).Size < size {
		s.fail("the volume had %d KiB, and has %d KiB", size, m.Figures(0).Size)
	}
	return true
}

// damagedAt is a place behind the last stripe of the load. Its extent is in no activity log, so a crash is no reason
// to copy it.
const damagedAt = (stripes + 1) * blocksPerStripe * blockSize

// rebootAfterVerify damages a block of one disk, and has a verify find it. All disks are then rebooted in turn, and each
// has to keep its version. A write to the block ends the difference.
func (s *strike) rebootAfterVerify() bool {
	m, damage := s.diskVictim(), filledWith(0xda)
	at := damagedAt + int64(s.round)*blockSize // It was never written, so it has no checksum and is not repaired.
	s.note("%s: a block of the lower disk is damaged", m.name)
	m.writeBehindDaemon(damage, at)
	for _, peer := range s.disks {
		if peer != m && !s.verifyFinds(m, peer) {
			return true
		}
	}
	for _, i := range s.r.Perm(len(s.disks)) {
		rebooted := s.disks[i]
		if s.r.IntN(2) == 0 && !rebooted.mustGoDown() {
			return true
		}
		s.powerOff(s.r.Uint64(), rebooted)
		time.Sleep(between(s.r, 0, oneOf(s.r, 300, 4000)))
		rebooted.powerOn()
		if !s.heal() {
			return true
		}
		for _, disk := range s.disks {
			if isDamaged := bytes.Equal(disk.image().block(int(at/blockSize)), damage); isDamaged != (disk == m) {
				s.fail("a verify has found a damaged block on %s, and the reboot of %s has overwritten it on %s", m.name, rebooted.name, disk.name)
				return true
			}
		}
	}
	s.note("the block is written anew")
	if !until(lab.Scale(stuckAfter), func() bool { return s.zeroBesideService(at) == nil }) {
		s.fail("the damaged block cannot be written:%s", s.picture())
	}
	s.awaitWrites(noticeWithin)
	if hasChecksums() { // The scrub that follows a crash may have found the difference too.
		s.checkSums()
	}
	return true
}

// verifyFinds has one of two nodes verify the extent with the damaged block, and waits for the finding.
func (s *strike) verifyFinds(m, peer *member) bool {
	if s.r.IntN(2) == 0 {
		m, peer = peer, m
	}
	const start, stop = damagedAt >> 9, (damagedAt + blocksPerStripe*blockSize) >> 9
	hasFound := func() bool {
		v := m.Status().Peers[peer.name].Volumes["0"]
		return v.Replication == "Established" && v.OutOfSync != "0"
	}
	isStarted := m.try("urbdsetup", "verify", native.Resource, fmt.Sprint(peer.id), "0", fmt.Sprint("--start=", start, "s"), fmt.Sprint("--stop=", stop, "s"))
	if !isStarted || !until(lab.Scale(stuckAfter), hasFound) || !until(lab.Scale(stuckAfter), s.whole) {
		s.fail("a verify between %s and %s does not find the damaged block: %v", m.name, peer.name, m.Status())
		return false
	}
	return true
}

// writeBehindDaemon changes the lower disk without the knowledge of the daemon. The change outlasts a loss of power.
func (m *member) writeBehindDaemon(data []byte, offset int64) {
	disk, err := os.OpenFile(m.Disk(0).Path, os.O_WRONLY|os.O_SYNC, 0)
	if err == nil {
		_, err = disk.WriteAt(data, offset)
		err = errors.Join(err, disk.Close())
	}
	if err != nil {
		m.cluster.t.Fatalf("%s: write to the lower disk: %v", m.name, err)
	}
}

// zeroBesideService zeroes a block that the load does not use, on the node that runs the service.
func (c *cluster) zeroBesideService(offset int64) error {
	a := c.runningService()
	if a == nil {
		return errors.New("no service runs")
	}
	volume, err := native.Dial(a.node.Socket(minor))
	if err != nil {
		return err
	}
	defer volume.Close()
	defer time.AfterFunc(lab.Scale(stuckAfter), func() { _ = volume.Close() }).Stop() // That ends a request which hangs.
	return volume.Do(native.Zeroes, native.FUA, offset, zeroes)
}
