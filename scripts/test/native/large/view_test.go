package large

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/scripts/test/native"
)

// BenchmarkViewMemory is by how much a daemon's peak memory grows through views of a volume of 20 TiB that follow each
// other as backups do, with writes all over the volume.
func BenchmarkViewMemory(b *testing.B) {
	c := newCluster(b, shape{nodes: 2, size: 20 * tib})
	c.start()
	client, secondary := c.dial(), c.Nodes[1]
	scatter := func() {
		for range 5000 {
			if err := client.Do(native.Write, 0, rand.N(client.Size/block)*block, bytes.Repeat([]byte{1}, block)); err != nil {
				b.Fatal(err)
			}
		}
	}
	scatter()
	before, since := c.peakMemory(secondary), ""
	b.Setenv("URBD_RUN_DIR", secondary.Root("/run/urbd"))
	for range 8 {
		v, err := view.Open(view.Options{Resource: r0, Follower: "folder", Since: since, Once: true})
		if err != nil {
			b.Fatal(err)
		}
		scatter()
		if err := v.Err(); err != nil {
			b.Fatal(err)
		}
		since = v.Info().Mark
		if err := v.Close(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(c.peakMemory(secondary)-before)/mib, "MiB")
	b.ReportMetric(0, "ns/op")
}
