package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/unixsock"
)

const probeUsage = `Usage: urbd probe [options] live|ready

Asks the running daemon, for the probes of an orchestrator. It exits with 0 for
yes, and otherwise says why and exits with 1.

  live   The daemon answers. Peers, quorum and disks play no part.
  ready  It has taken over the block devices of the daemon before it, and the
         connections that were up are back and have brought this node up to date.
         A connection that is lost after that plays no part. To stop waiting for
         a peer: urbdadm disconnect RESOURCE:PEER

Example:
  urbd probe ready

Options:
`

func probePath(runDir string) string { return filepath.Join(runDir, "probe.sock") }

// probe is the command "urbd probe".
func probe(args []string, out, errs io.Writer) error {
	f := flag.NewFlagSet("urbd probe", flag.ContinueOnError)
	f.SetOutput(errs)
	runDir := f.String("run-dir", folders.Run, "The running daemon keeps its state in this folder.")
	timeout := f.Duration("timeout", 20*time.Second, "Wait this long for the answer.")
	f.Usage = func() {
		fmt.Fprint(errs, probeUsage)
		f.PrintDefaults()
	}
	if err := f.Parse(args); err != nil {
		return err
	}
	question := f.Arg(0)
	if f.NArg() != 1 || question != "live" && question != "ready" {
		f.Usage()
		return errors.New("ask for live or for ready, after the options. Nothing was done")
	}
	a, err := askProbe(*runDir, question, *timeout)
	switch {
	case err != nil:
		return fmt.Errorf("no daemon answers: %w", err)
	case a.Waits != "":
		return fmt.Errorf("not ready: %s", a.Waits)
	}
	_, err = fmt.Fprintln(out, question)
	return err
}

func askProbe(runDir, question string, timeout time.Duration) (a answer, err error) {
	c, err := net.Dial("unix", probePath(runDir))
	if err != nil {
		return a, err
	}
	defer c.Close()
	if err := errors.Join(c.SetDeadline(time.Now().Add(timeout)), jsonform.Write(c, question)); err != nil {
		return a, err
	}
	err = jsonform.NewReader(c).Read(&a)
	return a, err
}

// probes answers "urbd probe" in the daemon. It has a socket of its own, because the admin port is served only after
// the recovery, which may wait for a slow disk.
type probes struct {
	node      interface{ Ready() error }
	listener  net.Listener
	recovered atomic.Bool // The node has all resources of the last daemon.
	retired   sync.Once
}

// openProbes listens, and replaces the socket of a previous daemon. Its result is usable also with an error.
func openProbes(runDir string, node interface{ Ready() error }) (*probes, error) {
	p := &probes{node: node}
	_ = os.Remove(probePath(runDir)) // If that fails, the next line says so.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: probePath(runDir), Net: "unix"})
	if err != nil {
		return p, err
	}
	p.listener = l
	go unixsock.AcceptAll(l, func(c *net.UnixConn) { go p.answer(c) })
	return p, os.Chmod(probePath(runDir), 0o600)
}

func (p *probes) answer(c net.Conn) {
	defer c.Close()
	var question string
	if c.SetReadDeadline(time.Now().Add(requestTimeout)) != nil || jsonform.NewReader(c).Read(&question) != nil {
		return
	}
	var a answer
	switch {
	case question == "live":
	case !p.recovered.Load():
		a.Waits = "the daemon is starting or stopping"
	default:
		if err := p.node.Ready(); err != nil {
			a.Waits = err.Error()
		}
	}
	_ = jsonform.Write(c, a) // The client may have gone.
}

// noteTimeout is how long a stopping daemon waits for its engines to report their connections.
const noteTimeout = 2 * time.Second

// close stops answering probes.
func (p *probes) close() {
	p.retire()
	if p.listener != nil {
		_ = p.listener.Close()
	}
}

// retire makes the daemon unready, and has the node note for the next daemon which connections are up. Only the first
// call does anything, because the node may have handed over some resources since.
func (p *probes) retire() { p.retired.Do(p.noteConnections) }

func (p *probes) noteConnections() {
	p.recovered.Store(false)
	noted := make(chan struct{})
	go func() {
		_ = p.node.Ready() // Ready also stores which connections are up, and only that matters here.
		close(noted)
	}()
	select {
	case <-noted:
	case <-time.After(noteTimeout):
	}
}
