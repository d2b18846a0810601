package transport

import (
	"errors"
	"math"
	"net"
	"testing"

	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// connect is streams or encryptedStreams.
type connect func(testing.TB) (a, b [2]int)

// cipherOf has the ciphers of the sockets that encryptedStreams has made for the test that runs.
var cipherOf = map[int]*usertls.Stream{}

func ciphersOf(fds [2]int) usertls.Pair { return usertls.Pair{cipherOf[fds[0]], cipherOf[fds[1]]} }

// encryptedStreams is streams for Links that encrypt them. The sockets take little, so that sends are often cut short.
func encryptedStreams(t testing.TB) (a, b [2]int) {
	a, b = streams(t)
	for _, fd := range a {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 10_000); err != nil {
			t.Fatal(err)
		}
	}
	giveCiphers(t, a, b)
	return a, b
}

// withCiphers has the options bring the ciphers of the sockets, if they have any.
func withCiphers(o Options, fds [2]int) Options {
	if o.Lanes == nil && o.Renewal == nil && cipherOf[fds[0]] != nil {
		o.Renewal = NewRenewal(fds[0], fds[1], ciphersOf(fds), math.MaxUint64)
	}
	return o
}

func giveCiphers(t testing.TB, a, b [2]int) {
	for i := range a {
		here, there := net.Pipe()
		var client *ktls.Derived
		failed := make(chan error)
		go func() {
			var err error
			client, err = ktls.Derive(there, nil, "test", false)
			failed <- err
		}()
		server, err := ktls.Derive(here, nil, "test", true)
		if err := errors.Join(err, <-failed); err != nil {
			t.Fatal(err)
		}
		for fd, end := range map[int]*ktls.Derived{a[i]: server, b[i]: client} {
			cipherOf[fd] = end.UserTLS()
		}
	}
	t.Cleanup(func() { clear(cipherOf) })
}

func inClearAndEncrypted(t *testing.T, test func(*testing.T, connect)) {
	t.Run("in clear", func(t *testing.T) { test(t, streams) })
	t.Run("encrypted", func(t *testing.T) { test(t, encryptedStreams) })
}

// What has passed the check arrives, however it is cut, and the end says why it came.
func TestWhyAEncryptedStreamEnds(t *testing.T) {
	barrier := wire.Packet{Code: wire.PBarrier, Volume: wire.VolumeNone, Barrier: 7}
	for name, c := range map[string]struct {
		change func(record []byte) []byte
		down   Down
		why    string
	}{
		"closed":          {func([]byte) []byte { return nil }, DownEOF, "peer closed"},
		"within a record": {func(r []byte) []byte { return r[:len(r)-1] }, DownEOF, "peer closed"},
		"changed":         {func(r []byte) []byte { r[7] ^= 1; return r }, DownNetwork, "changed on their way"},
		"in clear":        {func([]byte) []byte { return barrier.Append(nil, level101) }, DownNetwork, "changed on their way"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRing(t)
			fa, fb := encryptedStreams(t)
			defer closeAll(fb[:])
			a := start(t, r, fa, 1, Options{})
			record := func() []byte {
				b, _, _ := cipherOf[fb[0]].Encrypt(make([]byte, 0, usertls.RecordRoom), [][]byte{barrier.Append(nil, level101)})
				return b
			}
			good := record()
			for _, b := range append(good, c.change(record())...) {
				if _, err := unix.Write(fb[0], []byte{b}); err != nil {
					t.Fatal(err)
				}
				if len(a.got) == 0 {
					if err := r.SubmitAndWait(0, 0); err != nil {
						t.Fatal(err)
					}
					r.Dispatch()
				}
			}
			_ = unix.Shutdown(fb[0], unix.SHUT_WR)
			run(t, r, func() bool { return a.link.ending || len(a.downs) > 0 })
			_ = unix.Shutdown(fb[1], unix.SHUT_WR)
			run(t, r, func() bool { return len(a.downs) > 0 })
			same(t, a.got, []got{{stream: wire.Data, packet: barrier}})
			expectDown(t, a, c.down, c.why)
			finish(t, r, a)
		})
	}
}

// A small write is one record on the socket, and one completion on each side.
func TestEncryptedWriteCostsNoFurtherCompletion(t *testing.T) {
	r := newRing(t)
	fa, fb := encryptedStreams(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	payload := newMem(t, 4096).Bytes()[:4096]
	const writes = 10
	for n := range writes {
		b.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 4096}, payload, 1)
		run(t, r, func() bool { return len(a.got) > n && len(b.sent) > n })
	}
	if n := r.Stats().CQEs; n != 2*writes {
		t.Errorf("%d completions for %d writes", n, writes)
	}
	finish(t, r, a, b)
}
