package storm

import (
	"bytes"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
)

// image is the blocks of a lower disk that are not all zeroes, by their numbers.
type image map[int][]byte

// image reads the node's lower disk, meta data included.
func (m *member) image() image {
	all, t := image{}, m.cluster.t
	chunk := make([]byte, stripeBlocks*blockSize)
	for at := int64(0); ; at += int64(len(chunk)) {
		data, err := m.store.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return all
		}
		if err == nil {
			at = data - data%int64(len(chunk))
			_, err = m.store.ReadAt(chunk, at)
		}
		if err != nil {
			t.Fatalf("%s: read the lower disk: %v", m.name, err)
		}
		for i := range stripeBlocks {
			if block := chunk[i*blockSize:][:blockSize]; !bytes.Equal(block, zeroes) {
				all[int(at/blockSize)+i] = bytes.Clone(block)
			}
		}
	}
}

func (i image) block(number int) []byte {
	if data := i[number]; data != nil {
		return data
	}
	return zeroes
}

// restore replaces all that the lower disk holds. The resource has to be down on the node.
func (m *member) restore(from image) {
	// The flush keeps a later loss of power from bringing back blocks of before.
	disk, err := os.OpenFile(m.Disk(0).Path, os.O_RDWR, 0)
	if err != nil {
		m.cluster.t.Fatalf("%s: %v", m.name, err)
	}
	defer disk.Close()
	store, err := os.OpenFile(m.store.Name(), os.O_RDWR, 0)
	if err != nil {
		m.cluster.t.Fatalf("%s: %v", m.name, err)
	}
	defer store.Close()
	err = errors.Join(disk.Sync(), unix.Fallocate(int(store.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, int64(m.cluster.diskMB)<<20))
	for number, data := range from {
		_, failed := store.WriteAt(data, int64(number)*blockSize)
		err = errors.Join(err, failed)
	}
	if err := errors.Join(err, unix.IoctlSetInt(int(disk.Fd()), unix.BLKFLSBUF, 0)); err != nil {
		m.cluster.t.Fatalf("%s: restore the lower disk: %v", m.name, err)
	}
}

// setBack takes an image of a disk, lets the cluster work, and restores the image, as happens to a
// virtual machine with a snapshot. The image is taken of the running node, or while it is down.
func (s *strike) setBack(running bool) {
	m := s.diskVictim()
	var old image
	take := func() {
		s.note("%s: an image is taken", m.name)
		old = m.image()
	}
	if running {
		m.pause(func() {
			lab.Eventually(s.t, time.Minute, m.name+": an idle disk", m.requestsInFlight)
			take()
		})
	} else {
		m.whileDown(take)
	}
	if old == nil {
		return
	}
	s.awaitWrites(10 * time.Second)
	time.Sleep(between(s.r, 100, 1000))
	m.whileDown(func() {
		s.note("%s is set back to its image", m.name)
		m.restore(old)
		s.count(imagesRestored)
	})
}

// whileDown calls do between down and up, unless down is refused.
func (m *member) whileDown(do func()) {
	c := m.cluster
	if m.application.Load() != nil {
		defer c.closeEverywhere()()
		until(5*time.Second, func() bool { return m.status().Role == "Secondary" })
	}
	if !m.adm("down") {
		m.owe("adjust")
		return
	}
	do()
	m.up()
	until(10*time.Second, c.whole)
}
