package transport

import (
	"math/bits"
	"time"

	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// Options size a Link. Zero values mean the defaults. Memory is mapped at
// Start, and populated by use.
type Options struct {
	// Packets bounds each stream's queue: everything that the core may have
	// under way to one peer, that is tags of all volumes, resync requests and
	// replies, acknowledgements. Rounded up to a power of two. Default 8192.
	Packets int
	// HeaderBytes bounds the headers (and bodies, such as bitmap chunks) of the
	// queued packets of each stream. Default 1 MiB.
	HeaderBytes int
	// BatchBytes is where one SENDMSG stops taking further packets: payloads
	// are given back at its end. Default 512 KiB.
	BatchBytes int
	// RecvBytes is the receive buffer of the data stream. Default 128 KiB.
	RecvBytes int
	// RecvBatch is how many packets are delivered before other handlers of the ring get their turn. Default 256.
	RecvBatch int
	// StopTimeout bounds what Stop waits for, and how long one stream goes on
	// after the peer ended the other: ping_timeo. Default 500 ms.
	StopTimeout time.Duration
	// Lock keeps the memory from being paged out (MLOCK_ONFAULT).
	Lock bool
	// Lanes are the sockets that the streams are spread over, those of Start
	// among them. The Link closes them. Default: those two alone, and no chunks.
	Lanes *lanes.Bundle
	// Renewal replaces the sockets from time to time, and owns them. It does not go
	// with Lanes. Default: those of Start stay.
	Renewal *Renewal
}

// controlRecvBytes is the receive buffer of the control stream.
const controlRecvBytes = 16 << 10

func (o Options) withDefaults() Options {
	def := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	def(&o.Packets, 8192)
	o.Packets = 1 << bits.Len(uint(o.Packets-1))
	def(&o.HeaderBytes, 1<<20)
	o.HeaderBytes = max(o.HeaderBytes, 4*wire.MaxPacket)
	def(&o.BatchBytes, 512<<10)
	def(&o.RecvBytes, 128<<10)
	o.RecvBytes = max(o.RecvBytes, 4*wire.MaxPacket)
	def(&o.RecvBatch, 256)
	if o.StopTimeout <= 0 {
		o.StopTimeout = 500 * time.Millisecond
	}
	return o
}

// mayEncrypt reports whether the Link may have to encrypt a socket itself. A renewal can bring the first such socket.
func (o *Options) mayEncrypt() bool { return o.Renewal != nil || o.firstCiphers()[0] != nil }

// firstCiphers returns those of the sockets that Start is given.
func (o *Options) firstCiphers() usertls.Pair {
	switch {
	case o.Lanes != nil:
		return o.Lanes.Ciphers
	case o.Renewal != nil:
		return o.Renewal.ciphers
	}
	return usertls.Pair{}
}

// newMem maps what a Link needs.
func (o *Options) newMem() (*uring.Mem, error) {
	size := 2*o.HeaderBytes + o.RecvBytes + controlRecvBytes + 2*uring.MessageSize(maxIovecs) + 2*uring.MessageSize(2) + 2*aheadBytes + 4*4096 + spreadBytes
	if o.Lanes != nil && o.mayEncrypt() {
		size += encryptionBytes(lanes.Most)
	} else if o.mayEncrypt() {
		size += encryptionBytes(1)
	}
	return uring.NewMem(size, uring.MemOptions{DontFork: true, LockOnFault: o.Lock})
}
