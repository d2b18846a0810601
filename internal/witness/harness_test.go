package witness

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/transport/wire"
)

// timeout is how long a test waits for what has to happen.
const timeout = time.Minute

// A rig is a witness on loopback.
type rig struct {
	*Witness
	t       *testing.T
	address string
	stop    func()
}

func newRig(t *testing.T, c Config, prepare ...func(*Witness)) *rig {
	t.Helper()
	if c.Folder == "" {
		c.Folder = Folder(t.TempDir())
	}
	c.Log = zerolog.New(zerolog.NewTestWriter(t)).Level(zerolog.InfoLevel)
	w := must(Open(c))
	for _, f := range prepare {
		f(w)
	}
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { w.Serve(ctx, ln) })
	r := &rig{Witness: w, t: t, address: ln.Addr().String(), stop: sync.OnceFunc(func() {
		cancel()
		serving.Wait()
		w.Close()
	})}
	t.Cleanup(r.stop)
	return r
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// demo describes a pair with node-ids 0 and 1. Its timeouts are so long that a test need not answer pings.
func demo(volumes ...uint16) *link.Resource {
	r := &link.Resource{Name: "demo", Witness: 2, Servers: 0b11, Options: link.Options{Quorum: -1, TwoPCTimeout: 600},
		Net: link.Net{Protocol: 3, Timeout: 600, PingInt: 120, PingTimeout: 300}}
	for _, v := range volumes {
		r.Volumes = append(r.Volumes, link.Volume{Number: v})
	}
	return r
}

func helloOf(r *link.Resource) []byte {
	return link.MessageFrame(link.Hello{Intent: link.IntentLink, Greeting: link.OwnGreeting, Resource: r})
}

func (r *rig) dial() net.Conn {
	c := must(net.Dial("tcp", r.address))
	r.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(timeout))
	return c
}

// tryLink asks for a link as a server does.
func tryLink(c net.Conn, k link.Key, desc *link.Resource) (net.Conn, error) {
	secure, err := link.AuthenticateToWitness(c, k)
	if err != nil {
		return nil, err
	}
	var answer link.Welcome
	_, err = secure.Write(helloOf(desc))
	if err = errors.Join(err, link.ReadMessage(secure, &answer)); err == nil && answer.Refusal != "" {
		err = answer.Refusal
	}
	return secure, err
}

func (r *rig) link(k link.Key, desc *link.Resource) net.Conn {
	r.t.Helper()
	c, err := tryLink(r.dial(), k, desc)
	if err != nil {
		r.t.Fatal(err)
	}
	return c
}

func frameOf(c link.Channel, p *wire.Packet) []byte {
	return link.AppendFrame(nil, c, p.Append(nil, level))
}

// ping returns when the core has answered a ping. All that was sent before has been handled then.
func ping(c net.Conn) error {
	_, err := c.Write(frameOf(link.Control, &wire.Packet{Code: wire.PPing}))
	for err == nil {
		var body []byte
		var channel link.Channel
		if channel, body, err = link.ReadFrame(c, nil); err == nil && channel == link.Control {
			if h, _ := wire.DecodeHeader(body, level, wire.Control); h.Code == wire.PPingAck {
				return nil
			}
		}
	}
	return err
}

func isAlive(t *testing.T, c net.Conn) {
	t.Helper()
	if err := ping(c); err != nil {
		t.Fatalf("the link has ended: %v", err)
	}
}

func awaitEnd(t *testing.T, c net.Conn) {
	t.Helper()
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the connection has not ended")
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(timeout); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s: not within %v", what, timeout)
		}
	}
}

// filesIn returns the names of the files below a folder, without their paths.
func filesIn(dir string) (names []string) {
	filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, d.Name())
		}
		return nil
	})
	return names
}

// inside looks at the voter of a key's resource.
func (r *rig) inside(k link.Key, f func(*voter)) {
	res := r.site(k.Site).resource(k.Resource)
	res.do(func() error {
		f(res.voter)
		return nil
	})
}
