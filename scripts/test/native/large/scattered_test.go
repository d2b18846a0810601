package large

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// scatter is a pair on played disks of 256 GiB. Volume 1 has checksums, and volume 0 has none.
type scatter struct {
	*native.Cluster
	b    *testing.B
	dice *rand.Rand
}

// places returns the offsets of so many blocks, anywhere on a volume.
func (s scatter) places(n int) (offsets []int64) {
	for range n {
		offsets = append(offsets, s.dice.Int64N(255*gib/4096)*4096)
	}
	return offsets
}

// do carries out a request for each offset on a volume, so many at once, and returns the seconds that they take.
func (s scatter) do(volume int, command uint16, offsets []int64, depth int) float64 {
	client, err := native.Dial(s.Nodes[0].Socket(native.Minor(0, volume)))
	if err != nil {
		s.b.Fatal(err)
	}
	defer client.Close()
	var all sync.WaitGroup
	began := time.Now()
	for part := range slices.Chunk(offsets, (len(offsets)+depth-1)/depth) {
		all.Go(func() {
			block := bytes.Repeat([]byte{1}, 4096)
			for _, at := range part {
				if err := client.Do(command, 0, at, block); err != nil {
					s.b.Error(err)
				}
			}
		})
	}
	all.Wait()
	return time.Since(began).Seconds()
}

// attachAnew leaves all regions closed, and no checksum in memory. The disks play a profile from the attach on.
func (s scatter) attachAnew(p lab.Profile) {
	s.Play(p.Instant())
	s.Nodes[0].Run("urbdadm", "secondary", r0) // Otherwise a resync may follow, which reads the checksums.
	s.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
	s.Play(p)
	s.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	s.InSync()
	s.Nodes[0].Run("urbdadm", "primary", r0)
}

func (s scatter) compare(title string, command uint16, offsets []int64, depth int) {
	var seconds [2]float64
	var requests [2]int64
	for _, volume := range []int{1, 0} { // The checksums go first, so that they meet what their disk does after an attach.
		before := s.requests(volume)
		seconds[volume] = s.do(volume, command, offsets, depth)
		requests[volume] = s.requests(volume) - before
	}
	fmt.Printf("%-52s %5.0f/s without  share %.2f  requests to the Primary's disk: %d without, %d with\n",
		title, float64(len(offsets))/seconds[0], seconds[0]/seconds[1], requests[0], requests[1])
}

func (s scatter) requests(volume int) int64 {
	c, err := s.Nodes[0].Disk(volume).Fault().Counts()
	if err != nil {
		s.b.Fatal(err)
	}
	return c.Reads + c.Writes + c.Flushes
}

// awaitIndexes waits until both disks with checksums have read the index of each region, as they do after an attach.
func (s scatter) awaitIndexes() {
	for _, n := range s.Nodes {
		lab.Eventually(s.b, time.Minute, n.Name+" has read its indexes", func() error {
			report, text, err := n.Health()
			if err == nil && report.Resources[0].Volumes[1].Checksums.IsCounting {
				err = errors.New(text)
			}
			return err
		})
	}
}

func newScatter(b *testing.B, p lab.Profile) scatter {
	c := native.New(b, native.Options{Volumes: 2, DiskMB: 256 << 10, Profile: p.Instant(), Down: true, NoTimeouts: true})
	c.Each(func(n *native.Node) { n.Run("urbdadm", "create-md", "--force", "--checksums", r0+"/1") })
	c.Up()
	c.Nodes[0].Run("urbdadm", "primary", r0)
	return scatter{c, b, rand.New(rand.NewPCG(1, 0))}
}

// BenchmarkScattered measures what checksums cost a large volume on slow disks, whose regions are idle.
func BenchmarkScattered(b *testing.B) {
	b.Run("rates", func(b *testing.B) {
		s := newScatter(b, lab.HDD)
		written := s.places(300)
		s.do(0, native.Write, written, 32)
		s.do(1, native.Write, written, 32)
		s.attachAnew(lab.HDD)
		s.compare("random reads after an attach", native.Read, written, 1)
		s.Play(lab.HDD.Instant())
		s.awaitIndexes()
		s.Play(lab.HDD)
		s.compare("the same, once the cache is warm", native.Read, written, 1)
		s.attachAnew(lab.HDD.Instant())
		s.awaitIndexes()
		s.Play(lab.HDD)
		s.compare("random writes, 32 at once", native.Write, s.places(960), 32)
		b.ReportMetric(0, "ns/op")
	})
	b.Run("waits", func(b *testing.B) {
		// Every request takes equally long, and none waits for another. So the time of a write counts its waits in a row.
		const access = 200 * time.Millisecond
		even := lab.Profile{Name: "even", Disk: fault.Speed{Access: access, Flush: access}}
		s := newScatter(b, even)
		s.attachAnew(even.Instant())
		s.awaitIndexes()
		s.Play(even)
		offsets := s.places(10)
		for _, title := range []string{"a write outside the log, to a closed region", "a write inside the log, to an open region"} {
			waits := func(volume int) float64 {
				return s.do(volume, native.Write, offsets, 1) / float64(len(offsets)) / access.Seconds()
			}
			fmt.Printf("%-52s %.1f waits without, %.1f with\n", title, waits(0), waits(1))
		}
		b.ReportMetric(0, "ns/op")
	})
}
