package node

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/control/genl"
)

// afterRefusedRead returns a Secondary that has refused a read while its peer wrote a first block and was Primary.
func afterRefusedRead(t *testing.T, first []byte) *testNode {
	a, b := syncedPair(t)
	for at := uint64(0); at < 1<<20; at += 64 << 10 {
		noError(t, a.live(100).queue.Write(sectors(at/512), make([]byte, 64<<10), false))
	}
	noError(t, a.live(100).queue.Write(0, first, false))
	b.await("a Primary, and a read-only device", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.Role == genl.RolePrimary && b.ublk.IsReadOnly(101)
	})
	if b.live(101).queue.Read(0, make([]byte, 4096)) == nil {
		t.Fatal("a read beside a Primary was served")
	}
	must(t, "secondary", a.Secondary(t.Context(), "r", false))
	return b
}

func TestWriterAfterRefusedRead(t *testing.T) {
	t.Parallel()
	data, format := bytes.Repeat([]byte{1}, 4096), bytes.Repeat([]byte{2}, 4096)
	b := afterRefusedRead(t, data)
	for _, try := range []string{"first", "second", "restart"} {
		if try == "restart" {
			b.stop()
			b.restart()
			noError(t, b.AwaitRecovery(t.Context()))
		}
		b.await("a Secondary, and a writable device", func(d genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
			return c.Role == genl.RoleSecondary && upToDate(d, c, p) && established(d, c, p) && !b.ublk.IsReadOnly(101)
		})
		noError(t, b.live(101).queue.Read(0, make([]byte, 4096))) // mkfs reads too.
		if b.live(101).queue.Write(0, format, false) == nil || !bytes.HasPrefix(b.data(), data) {
			t.Fatalf("%s: the volume was formatted", try)
		}
	}
	must(t, "primary", b.Primary(t.Context(), "r", false))
	must(t, "secondary", b.Secondary(t.Context(), "r", false))
	noError(t, b.live(101).queue.Write(0, format, false))
}

func TestBlankVolumeIsFormattedAfterRefusedRead(t *testing.T) {
	t.Parallel()
	b := afterRefusedRead(t, make([]byte, 4096))
	noError(t, b.live(101).queue.Write(0, bytes.Repeat([]byte{2}, 4096), false))
}
