package witness

import (
	"bytes"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// script is a caller that sends fixed bytes, and takes whatever comes.
type script struct {
	net.Conn
	sends *bytes.Reader
}

func (s script) Read(b []byte) (int, error)  { return s.sends.Read(b) }
func (s script) Write(b []byte) (int, error) { return len(b), nil }
func (script) Close() error                  { return nil }
func (script) SetDeadline(time.Time) error   { return nil }
func (script) RemoteAddr() net.Addr          { return nil }

// errorLog keeps the errors of a log.
type errorLog struct {
	mu   sync.Mutex
	text []byte
}

func (l *errorLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, line...)
	return len(line), nil
}

func (l *errorLog) take() (text []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text, l.text = l.text, nil
	return text
}

// folderInMemory returns a folder in which a flush costs nothing, if the machine has a place for one.
func folderInMemory(f *testing.F) Folder {
	dir, err := os.MkdirTemp("/dev/shm", "urbd-witness-")
	if err != nil {
		return Folder(f.TempDir())
	}
	f.Cleanup(func() { os.RemoveAll(dir) })
	return Folder(dir)
}

// FuzzPort sends bytes as a stranger can, or as a server can behind its proof. A stranger must leave nothing behind, and
// nothing may crash a resource.
func FuzzPort(f *testing.F) {
	folder, log := folderInMemory(f), new(errorLog)
	token := must(link.ParseToken("urbdw1rqlb3ed74vkvjn3stzsoj4ymls4q3bie7m5zeuvws6ony")) // It is fixed, so that stored inputs name the site.
	if err := sitesFile.Write(folder.sitesPath(), siteList{[]siteEntry{{Name: "shop", Token: token.String()}}}); err != nil {
		f.Fatal(err)
	}
	w := must(Open(Config{Folder: folder, SiteLimit: 1e6, Log: zerolog.New(log).Level(zerolog.ErrorLevel)}))
	defer w.Close()
	s, key := w.site(token.Site()), token.Key(link.Number{1}, 0)
	clean := func() { s.resource(key.Resource).remove(key.Node, false) }

	f.Add(false, recorded(func(c net.Conn) { w.answer(w.admission.enter(c), nil) }, func(c net.Conn) { must(link.AuthenticateToWitness(c, key)) }))
	f.Add(false, []byte("urbdwit1 another site's number"))
	f.Add(true, link.MessageFrame(link.Hello{Intent: link.IntentCheck}))
	f.Add(true, link.MessageFrame(link.Hello{Intent: link.IntentRemove}))
	talk := recorded(func(c net.Conn) { s.serve(newSession(key.ID, c, c), func() {}) }, converse)
	clean()
	f.Add(true, talk)
	f.Add(true, slices.Concat(talk, link.MessageFrame(demo(1, 2)), frameOf(link.Control, &wire.Packet{Code: wire.PPing})))
	for _, code := range []wire.Code{wire.PData, wire.PDataRequest, wire.PBarrier, wire.PDagtag, wire.PTrim, wire.PRSDataRequest} {
		f.Add(true, slices.Concat(talk, frameOf(link.Data, &wire.Packet{Code: code, Size: 4096})))
	}

	f.Fuzz(func(t *testing.T, isProved bool, sent []byte) {
		c := script{sends: bytes.NewReader(sent)}
		if isProved {
			s.serve(newSession(key.ID, c, c), func() {})
			clean()
		} else {
			w.answer(w.admission.enter(c), nil)
		}
		if errors := log.take(); errors != nil {
			t.Fatalf("%s", errors)
		}
		if left := filesIn(folder.ofSite(key.Site)); len(left) > 0 || len(s.allResources()) > 0 || s.weight != 0 || len(w.admission.callers) > 0 {
			t.Fatalf("left are the files %v, a weight of %d, and %d callers", left, s.weight, len(w.admission.callers))
		}
	})
}

// tapped is a connection whose writes are copied.
type tapped struct {
	net.Conn
	copy io.Writer
}

func (c tapped) Write(b []byte) (int, error) { return io.MultiWriter(c.copy, c.Conn).Write(b) }

// recorded returns what a server sends to a witness.
func recorded(witness, server func(net.Conn)) []byte {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	var sent bytes.Buffer
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() {
		c := must(ln.Accept())
		defer c.Close()
		witness(c)
	})
	c := must(net.Dial("tcp", ln.Addr().String()))
	defer c.Close()
	c.SetDeadline(time.Now().Add(timeout))
	server(tapped{c, &sent})
	return sent.Bytes()
}

// converse plays a server with a real core that has no disk, until it has sent its vote.
func converse(c net.Conn) {
	desc := demo(0)
	must(c.Write(helloOf(desc)))
	if err := link.ReadMessage(c, new(link.Welcome)); err != nil {
		panic(err)
	}
	core := replication.New(replication.Config{Name: "demo", Seed: 1, Depth: 1, KeepsVotes: true, Options: optionsOf(desc)})
	step := func(ev replication.Event) {
		ev.Now = now()
		core.Step(&ev)
	}
	for _, cmd := range []replication.Command{{Kind: replication.CmdNewVolume, Client: true}, {Kind: replication.CmdNewPeer, Peer: 2, Net: netOf(desc)},
		{Kind: replication.CmdNewPeer, Peer: 1, Net: netOf(desc)}, {Kind: replication.CmdConnect, Peer: 2}} {
		step(replication.Event{Kind: replication.EvCommand, Cmd: &cmd})
		core.Ready()
	}
	step(replication.Event{Kind: replication.EvConnUp, Version: level.Version, Features: level.Features, Release: link.OwnGreeting.Release})
	ours := session{}
	for {
		for _, o := range core.Ready().Send {
			must(c.Write(frameOf(link.Channel(slices.Index(streams[:], o.Stream)), &o.Packet)))
			if o.Packet.Code == wire.PVote {
				return
			}
		}
		channel, body, err := link.ReadFrame(c, nil)
		if err == nil {
			err = ours.parse(channel, body, func(s wire.Stream, p *wire.Packet) error {
				step(replication.Event{Kind: replication.EvPacket, Stream: s, Packet: p})
				return nil
			})
		}
		if err != nil {
			panic(err)
		}
	}
}
