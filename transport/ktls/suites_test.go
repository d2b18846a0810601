package ktls

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/ktls/ktlstest"
	"github.com/urbd/urbd/transport/usertls"
)

// withOpenSSL has OpenSSL's client connect to us, and returns our end with the client's input and output.
func withOpenSSL(t *testing.T, flags ...string) (ours usertls.Over, in io.WriteCloser, out io.Reader) {
	ca := ktlstest.New(t)
	theirs := filepath.Dir(ca.Node("beta", ca))
	l := must(net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer l.Close()
	client := exec.CommandContext(t.Context(), "openssl", append([]string{"s_client", "-connect", l.Addr().String(),
		"-cert", filepath.Join(theirs, "certificate"), "-key", filepath.Join(theirs, "private_key"), "-quiet", "-no_ign_eof"}, flags...)...)
	in, out = must(client.StdinPipe()), must(client.StdoutPipe())
	if err := client.Start(); err != nil {
		t.Fatalf("%v. Run scripts/deps.", err)
	}
	t.Cleanup(func() { _ = client.Wait() }) // The end of the test kills it.
	limit := time.Now().Add(time.Minute)
	_ = l.SetDeadline(limit)
	c := must(l.Accept())
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(limit)
	k := must(must(Load(Keys{}, ca.Node("alpha", ca))).handshake(c, "beta", true))
	return usertls.Over{Stream: usertls.NewStream(k.conn), Conn: c}, in, out
}

// OpenSSL opens our records, and we open its own. It pads them, and says goodbye with an alert.
func TestRecordsFitOpenSSL(t *testing.T) {
	for id := range suites {
		t.Run(tls.CipherSuiteName(id), func(t *testing.T) {
			ours, in, out := withOpenSSL(t, "-nocommands", "-ciphersuites", tls.CipherSuiteName(id), "-record_padding", "512")
			random := rand.NewChaCha8([32]byte{})
			for _, size := range []int{1, 511, 16<<10 - 1, 16 << 10, 16<<10 + 1, 40_000} {
				data, got := make([]byte, size), make([]byte, size)
				_, _ = random.Read(data[:size/2]) // Zeroes at the end are no padding.
				must(ours.Write(data))
				must(io.ReadFull(out, got))
				if !bytes.Equal(got, data) {
					t.Errorf("OpenSSL has got other data than our %d bytes", size)
				}
				must(in.Write(data))
				must(io.ReadFull(ours, got))
				if !bytes.Equal(got, data) {
					t.Errorf("we have got other data than OpenSSL's %d bytes", size)
				}
			}
			in.Close()
			if _, err := ours.Read(make([]byte, 1)); err != io.EOF || ours.Failure() != io.EOF {
				t.Errorf("the stream ends with %v, and its failure is %v", err, ours.Failure())
			}
		})
	}
}

// Data go on in both directions after the peer has changed its own keys.
func TestKeyUpdateOfThePeerIsFollowed(t *testing.T) {
	ours, in, out := withOpenSSL(t)
	must(in.Write([]byte("k\n"))) // This command makes the client change its keys.
	room := ours.Room(make([]byte, usertls.RecordRoom))
	const keyUpdateBytes = 5 + 5 + 1 + 16 // The header, the message, its type and the tag.
	ours.Received(must(io.ReadFull(ours.Conn, room[:keyUpdateBytes])))

	got := make([]byte, 5)
	must(in.Write([]byte("ping\n")))
	must(io.ReadFull(ours, got))
	if string(got) != "ping\n" {
		t.Errorf("we have got %q", got)
	}
	must(ours.Write([]byte("pong\n")))
	must(io.ReadFull(out, got))
	if string(got) != "pong\n" {
		t.Errorf("OpenSSL has got %q", got)
	}
}

// crypto/tls writes nothing after an answer that it could not send, so a stream that went on would lose all our data in silence.
func TestKeyUpdateThatNeedsAnAnswerEndsTheStream(t *testing.T) {
	ours, in, _ := withOpenSSL(t)
	must(in.Write([]byte("K\n"))) // This command also asks us to change our keys.
	if _, err := ours.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "key update") {
		t.Errorf("the stream ends with %v", err)
	}
}
