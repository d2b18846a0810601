package e2e

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// BenchmarkFarCopy keeps a far copy every 30 seconds, over 100 Mbit/s with 50 ms in each direction, while fio writes 3 MiB/s
// of random blocks that cannot be compressed. It reports the greatest age of the newest backup. That is taken from the
// sender's status, which learns of a backup a moment after the folder has it.
func BenchmarkFarCopy(b *testing.B) {
	s := newSite(b, lab.Options{DiskMB: 1024, Wire: true})
	line := fault.Line{MBit: 100, Delay: 50 * time.Millisecond}
	for _, m := range []*servicelab.Machine{s.alpha, s.beta} {
		m.Wire().SetLink(s.far.Wire(), line)
		s.far.Wire().SetLink(m.Wire(), line)
	}
	s.alpha.Sh("urbdadm backup demo far:/srv/backup --every 30s")
	awaitState(b, s.beta)

	load := s.alpha.Start("fio", s.alpha.Enter("sh", "-c", "exec fio --name=load --ioengine=nbd --uri="+volume+
		" --rw=randwrite --bs=4k --size=1000M --iodepth=16 --refill_buffers --rate=3m --time_based --runtime=300 --output-format=json --output=/run/fio.json")...)
	var oldest time.Duration
	states := map[int64]bool{}
	for tick := time.Tick(100 * time.Millisecond); load.Running(); <-tick {
		newest := statusOn(s.beta).Newest
		oldest, states[newest.UnixNano()] = max(oldest, time.Since(newest)), true
	}
	load.Done(timeout)
	var result struct {
		Jobs []struct {
			Write struct {
				Rate float64 `json:"bw_bytes"`
			}
		}
	}
	text, err := os.ReadFile(s.alpha.Path("/run/fio.json"))
	if err != nil || json.Unmarshal(text, &result) != nil || len(result.Jobs) != 1 {
		b.Fatalf("fio has said (%v): %s", err, text)
	}
	written := result.Jobs[0].Write.Rate / (1 << 20)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(oldest.Seconds(), "s-oldest")
	b.ReportMetric(float64(len(states)-1), "states")
	b.ReportMetric(written, "MiB/s-written")
	if oldest > time.Minute || written < 2.95 {
		b.Errorf("a state has got %v old under %.2f MiB/s of writes, and the limit is a minute under 3 MiB/s", oldest, written)
	}
}
