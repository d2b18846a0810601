package transport

import "golang.org/x/sys/unix"

// lateAcksEvery is the number of receives after which a reader asks for delayed TCP acks again, because the kernel
// forgets the setting after a pause.
const lateAcksEvery = 64

// lateAcks makes the kernel acknowledge every other segment instead of each. It does that by itself only if both ends
// send, but DRBD's streams go one way. A single write then costs one packet less on each stream. Sockets that are not
// TCP refuse the option.
func (r *reader) lateAcks() {
	if r.received%lateAcksEvery == 0 {
		_ = unix.SetsockoptInt(r.fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0)
	}
	r.received++
}
