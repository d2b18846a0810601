package frontend

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/urbd/urbd/control/node/internal/netns"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
)

// NewTag returns the identity of a new block device. Its upper half is the node's mark, and the
// rest is random.
func NewTag() uint64 {
	var b [4]byte
	_, _ = rand.Read(b[:]) // It never fails.
	return uint64(nodeMark())<<32 | uint64(binary.NativeEndian.Uint32(b[:])) | 1
}

// HasNodeMark reports whether a daemon of this node has made the device with that tag.
func HasNodeMark(tag uint64) bool { return uint32(tag>>32) == nodeMark() }

// nodeMark tells the block devices of this node's daemons from those of other ublk servers, also when
// the run directory is lost. A network namespace has one daemon at a time, so the mark is made from
// the namespace.
var nodeMark = sync.OnceValue(func() uint32 {
	id, _ := netns.Own() // Every kernel that has ublk supports SO_NETNS_COOKIE.
	return crc32.ChecksumIEEE(fmt.Appendf(nil, "urbd %d", id.Cookie))
})

// MarkedDevices returns the paths of the block devices that daemons of this network namespace have
// made, and that are still there for their users.
func MarkedDevices(ctx context.Context) ([]string, error) {
	ids, err := ublk.List()
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	c, err := ublk.NewController()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var paths []string
	for _, id := range ids {
		info, err := c.Info(ctx, id) // It fails for a device that has gone since.
		if err == nil && HasNodeMark(info.SrvFlags) && info.State != uapi.DevDead {
			paths = append(paths, ublk.BlockPath(id))
		}
	}
	return paths, nil
}
