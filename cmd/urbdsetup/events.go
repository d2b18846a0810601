package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file has the main loop of "urbdsetup events2". It prints the daemon's state (the dump), and then each change.
// stream.go receives the events and keeps the state, eventprint.go prints the lines, and successor.go carries on with
// the next daemon after a restart. With --poll, an "n" on standard input asks for the state again.

// events2 prints the state and then each change of it as a line.
func events2(t *tool, c *call) int {
	e, err := newEvents(t, c)
	if err == nil && !(e.now && !e.poll) {
		e.listen()
		err = e.subscribeUnlessNow(c)
	}
	if err != nil {
		return t.fail(err)
	}
	if err := e.dump(); err != nil {
		return e.end(err)
	}
	if e.now && !e.poll {
		return exitOK
	}
	e.unwatch = e.client.Watch()
	defer func() { e.unwatch() }()
	if e.poll {
		go e.commands()
	}
	for {
		if err := e.step(); err != nil {
			return e.end(err)
		}
	}
}

// events is the state of one run of events2.
type events struct {
	stream
	*eventPrinter
	tool          *tool
	out           *bufio.Writer
	now, poll     bool
	rcvbuf        int
	unwatch       func()        // It stops watching for the end of the daemon.
	timeout       time.Duration // How long the next daemon is waited for; 0: not at all.
	ended         time.Time     // When the daemon has ended; zero while one is followed.
	successorSeen bool          // The next daemon has answered, but has sent no event yet.
	quit          atomic.Bool   // Standard input or a signal has asked to quit.

	mu    sync.Mutex // It guards the next two fields, and the replacement of the client.
	again bool       // Standard input has asked for the state again.
	idle  bool       // The main loop is waiting for an event.
}

func newEvents(t *tool, c *call) (*events, error) {
	out := bufio.NewWriter(t.out)
	p, err := newEventPrinter(out, c)
	if paint, perr := newPainter(t.out, c); perr == nil && p != nil {
		p.paint = paint
	}
	e := &events{eventPrinter: p, tool: t, out: out, now: c.has("now"), poll: c.has("poll")}
	e.stream = stream{client: t.client, filter: c.id.ResourceName}
	if e.filter == "all" {
		e.filter = ""
	}
	if err == nil {
		e.timeout, err = successorTimeout()
	}
	return e, err
}

func (e *events) subscribeUnlessNow(c *call) error {
	if e.now {
		return nil // --now --poll prints whole dumps, no events
	}
	text, size := c.given["rcvbuf"], rcvbufDefault
	if text == "" {
		text = os.Getenv("DRBD_GENL_RCVBUF_SZ")
	}
	if text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			return refusal.Because("receive buffer of '%s' bytes: %w", text, err).
				Then("Give --rcvbuf a number of bytes, or leave it out.")
		}
		size = n
	}
	e.rcvbuf = size
	return e.subscribe(size)
}

// dump prints the whole state with the action "exists". The line "exists -" follows only if the dump is complete.
func (e *events) dump() error {
	_, err := e.reload()
	for _, r := range e.model.resources {
		e.delta("exists", nil, r)
	}
	if err != nil {
		return err
	}
	e.line("exists -")
	return e.out.Flush()
}

// refresh reads the state again and prints what is different.
func (e *events) refresh() error {
	if e.now {
		return e.dump()
	}
	daemon := e.daemon
	old, err := e.reload()
	if errors.Is(err, netlink.ErrGone) || err == nil && e.daemon != daemon {
		err = e.awaitSuccessor(old)
	}
	if err != nil {
		return err
	}
	return e.printSince(old)
}

// printSince prints how the model differs from an older one.
func (e *events) printSince(old model) error {
	for _, r := range e.model.resources {
		e.delta("create", old.find(r.Name), r)
	}
	for _, r := range old.resources {
		if e.model.find(r.Name) == nil {
			e.delta("", r, nil)
		}
	}
	return e.out.Flush()
}

// reload calls the stream's reload, and repeats it after an interrupt that was meant for the preceding wait.
func (e *events) reload() (old model, err error) {
	old = e.model
	for {
		_, err = e.stream.reload()
		switch {
		case !errors.Is(err, netlink.ErrInterrupted):
			return old, err
		case e.quit.Load():
			return old, errQuit
		}
	}
}

// step waits for one thing to happen and prints it.
func (e *events) step() error {
	if !e.beginWait() {
		return e.refresh()
	}
	d, err := e.next(e.waitLimit())
	e.endWait()
	if errors.Is(err, errOverrun) {
		e.warnOfLoss(fmt.Sprintf("%v (--rcvbuf enlarges it)", err))
	} else if d.lost {
		e.warnOfLoss("events were lost: states changed faster than the daemon could send them")
	}
	switch {
	case errors.Is(err, errNextDaemon) && e.poll:
		return e.reloadFromSuccessor()
	case errors.Is(err, errNextDaemon):
		return e.followSuccessor()
	case errors.Is(err, netlink.ErrGone) && !e.poll && e.timeout > 0:
		e.daemonEnded()
		return nil
	case timedOut(err):
		return e.pollSuccessor()
	case errors.Is(err, errLost) && !e.ended.IsZero():
		return e.reloadFromSuccessor()
	case errors.Is(err, errLost), e.poll && errors.Is(err, netlink.ErrGone):
		return e.refresh()
	case errors.Is(err, netlink.ErrInterrupted):
		if e.quit.Load() {
			return errQuit
		}
		return nil
	case err != nil:
		return err
	case d.helper != nil:
		e.helper(d.helper)
	case d.renamed != "":
		e.line("rename resource name:%s new_name:%s", d.renamed, d.next.Name)
	case d.old != nil || d.next != nil:
		e.change("create", d.old, d.next, d.transient)
	}
	return e.out.Flush()
}

// warnOfLoss tells the reader that changes are missing. It uses standard error, because programs
// that read standard output know only DRBD's lines.
func (e *events) warnOfLoss(why string) {
	fmt.Fprintf(e.tool.err, "%s: %s. The next lines lead to the present state, but skip states in between\n", e.tool.name, why)
}

// errQuit ends the stream because somebody wants it to.
var errQuit = errors.New("quit")

// listen turns signals into interrupts.
func (e *events) listen() {
	sig := make(chan os.Signal, 1)
	signal.Notify(sig, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	go func() {
		<-sig
		e.quit.Store(true)
		e.interrupt()
	}()
}

func (e *events) interrupt() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.client.Interrupt()
}

// beginWait marks the main loop as waiting, and returns true, unless the state has been asked for again.
func (e *events) beginWait() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.idle, e.again = !e.again, false
	return e.idle
}

func (e *events) endWait() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.idle = false
}

// askAgain has the state read once more. It does not interrupt a dump that is under way, because no dump would ever be
// completed if the requests came faster than the daemon answers.
func (e *events) askAgain() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.idle && !e.again {
		e.client.Interrupt()
	}
	e.again = true
}

// commands reads standard input: n asks for the state again, end of file or
// anything else ends the stream.
func (e *events) commands() {
	for in := bufio.NewReader(e.tool.in); ; {
		switch b, err := in.ReadByte(); {
		case err == nil && b == '\n':
		case err == nil && b == 'n':
			e.askAgain()
		default:
			e.quit.Store(true)
			e.interrupt()
			return
		}
	}
}

// end flushes and returns the exit code. A stream says nothing on standard error
// when the daemon goes away: LINSTOR would take it for trouble.
func (e *events) end(err error) int {
	_ = e.out.Flush()
	switch {
	case errors.Is(err, errQuit):
		return exitOK
	case errors.Is(err, netlink.ErrGone):
		return exitGone
	}
	return e.tool.fail(err)
}

// helper prints a call of a handler or its end.
func (e *events) helper(n *note) {
	var h genl.HelperInfo
	if client.Get(n.msg, &h) != nil {
		return
	}
	text := n.typ.String() + " helper name:" + n.id.ResourceName
	if n.id.PeerNodeID != genl.NoNode {
		text += fmt.Sprintf(" peer-node-id:%d", n.id.PeerNodeID)
	}
	if n.id.ConnName != "" {
		text += " conn-name:" + n.id.ConnName
	}
	if n.id.MyAddr.IsValid() && n.id.PeerAddr.IsValid() {
		text += fmt.Sprintf(" local:%v peer:%v", n.id.MyAddr, n.id.PeerAddr)
	}
	if n.id.Volume != genl.NoVolume {
		text += fmt.Sprintf(" volume:%d", n.id.Volume)
	}
	if n.minor != genl.NoMinor {
		text += fmt.Sprintf(" minor:%d", n.minor)
	}
	text += " helper:" + h.Name
	if n.typ == genl.NotifyResponse {
		text += fmt.Sprintf(" status:%d", h.Status)
	}
	e.line("%s", text)
}
