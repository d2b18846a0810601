package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/node"
	"github.com/urbd/urbd/internal/release"
)

// This file has both sides of an upgrade. The running daemon, the predecessor, starts the new program as its successor,
// and hands its resources over while the block devices stay. The type successor is the old daemon's handle on the new
// one, and the type predecessor is the reverse. upgrade.go decides whether an upgrade may begin.

// takeOver is the command with which a daemon starts its successor. The two exchange lines of JSON over a socket pair:
//
//	old                       new
//	  --starts-->             prepares all that it can while the old one serves
//	  <--hello--              it could take over now
//	  (with many resources, some of them go ahead in batches: see batches.go)
//	quiesces I/O, closes everything
//	  --go, admin socket-->   rebuilds the resources, takes the block devices over
//	  <--done--               it serves
//	tells systemd, exits
//
// Until "done" the old daemon is ready to go on. If the new daemon dies, fails or stays silent for too long, the old
// daemon kills it and takes the resources back.
const takeOver = "take-over"

// These are the successor's timeouts: to get ready while the old daemon serves, to serve while I/O waits, and within
// that, to recover the block devices.
const (
	readyTimeout  = 30 * time.Second
	serveTimeout  = 20 * time.Second
	deviceTimeout = 10 * time.Second
)

// hello is what a successor sends when it is ready. It has checked the predecessor's protocol level before, by asking
// that daemon as a tool would.
type hello struct {
	Version string        `json:"Version"`
	Level   release.Level `json:"Level"`
	Err     string        `json:"Err,omitempty"`
}

func ownHello() hello {
	return hello{Version: version, Level: release.Current}
}

// goAhead tells the successor what it may take over: the resources of one batch, or all the rest if Batch is empty.
type goAhead struct {
	Batch []string `json:"Turn,omitempty"`
}

// done is the successor's answer when it serves what it was given, or has failed.
type done struct {
	Waits string `json:"Waits,omitempty"` // The devices that are not back yet, and why.
	Err   string `json:"Err,omitempty"`
}

// successor is a process that is about to take over from us.
type successor struct {
	d       *daemon
	peer    *handoverConn
	cmd     *exec.Cmd
	hello   hello
	began   time.Time       // When the present pause of I/O began. It is zero if no I/O waits.
	longest time.Duration   // The longest pause of the batches that are over.
	lags    bool            // I/O of an earlier batch may still wait.
	failed  error           // Why a batch has failed, or after takeOver why the successor was killed.
	verdict chan<- answer   // It gets the outcome, for the client that has asked for the upgrade.
	told    <-chan struct{} // It is closed when that client has been answered.
}

// startSuccessor starts program, and waits until it is ready to take over.
func startSuccessor(d *daemon, program string) (*successor, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("socketpair: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "successor"), os.NewFile(uintptr(fds[1]), "daemon")
	s := &successor{d: d, peer: newHandoverConn(ours), cmd: exec.Command(program, append([]string{takeOver}, d.o.args()...)...)}
	s.cmd.Stdout, s.cmd.Stderr, s.cmd.ExtraFiles = os.Stdout, os.Stderr, []*os.File{theirs}
	err = s.cmd.Start()
	_ = theirs.Close() // The child has its own descriptor.
	if err != nil {
		return nil, errors.Join(fmt.Errorf("it does not start: %w", err), ours.Close())
	}
	if err := s.peer.receive(&s.hello, readyTimeout); err != nil {
		return nil, s.notReady(err)
	}
	if err := s.fits(); err != nil {
		_ = s.end() // The error only says that the process was killed.
		return nil, err
	}
	return s, nil
}

// notReady ends a successor that has sent no hello, and explains why it has not.
func (s *successor) notReady(why error) error {
	_ = s.end() // Afterwards ProcessState says how the process has ended.
	switch {
	case errors.Is(why, os.ErrDeadlineExceeded):
		return fmt.Errorf("it did not say within %v that it is ready, and was killed: is it urbd?", readyTimeout)
	case isEOF(why):
		return fmt.Errorf("it ended (%v) before it was ready: it is not urbd, or far too old, or the daemon's log says what is wrong", s.cmd.ProcessState)
	}
	return fmt.Errorf("it is not urbd: %w", why)
}

// fits refuses a successor whose protocol level is too far from ours. --force does not override that, because the two
// daemons would misread what is handed over.
func (s *successor) fits() error {
	if s.hello.Err != "" {
		return errors.New(s.hello.Err)
	}
	return release.Accept("the successor", s.hello.Level)
}

// end kills the process, if it has not ended, and waits until it is gone.
func (s *successor) end() error {
	_ = s.peer.conn.Close() // Closing a socket loses nothing.
	_ = s.cmd.Process.Kill()
	return s.cmd.Wait()
}

// begin notes the time at which I/O begins to wait.
func (s *successor) begin() {
	if s.began.IsZero() {
		s.began = time.Now()
	}
}

// takeOver lets the successor take over, after this daemon has closed all resources. closing is the error of that
// close. takeOver returns false if the successor has failed, and this daemon has to serve again.
func (s *successor) takeOver(closing error) bool {
	if closing != nil {
		s.d.log.Error().Err(closing).Msg("what is handed over was not closed in order")
	}
	mayReturn := !errors.Is(closing, node.ErrStuck) // With ErrStuck, some of our engines still run.
	var is done
	err := s.failed
	if err == nil {
		err = s.letGo()
	}
	if err == nil {
		err = s.awaitDone(&is)
	}
	if err != nil && mayReturn {
		s.failed = fmt.Errorf("urbd %s failed (%w) and was taken out again after %v: urbd %s serves on; the daemon's log says more",
			s.hello.Version, err, time.Since(s.began).Round(time.Millisecond), version)
		_ = s.end() // The error only says that the process was killed.
		return false
	}
	s.handedOver(&is, err)
	return true
}

// reportFailure answers the client after takeOver has returned false. The answer says that this daemon serves again, so
// it is sent only when that is true.
func (s *successor) reportFailure() { s.verdict <- answer{Err: s.failed.Error()} }

// awaitDone waits until the successor serves what it was given.
func (s *successor) awaitDone(is *done) error {
	if err := s.peer.receive(is, serveTimeout); err != nil || is.Err == "" {
		return err
	}
	return errors.New(is.Err)
}

// letGo tells the successor to take over all the rest, and passes the admin port to it.
func (s *successor) letGo() error {
	if s.d.port != nil {
		return s.peer.sendWithFile(goAhead{}, s.d.port)
	}
	return s.peer.send(goAhead{})
}

// handedOver tells the log, systemd and the client which process is the daemon now.
func (s *successor) handedOver(is *done, err error) {
	pid := s.cmd.Process.Pid
	waited := "I/O waited for at most"
	if err != nil || is.Waits != "" {
		waited = "some I/O still waits after"
	}
	text := fmt.Sprintf("urbd %s (pid %d) handed over to urbd %s (pid %d); %s %v",
		version, os.Getpid(), s.hello.Version, pid, waited, max(s.longest, time.Since(s.began)).Round(time.Millisecond))
	s.d.log.Info().Err(err).Str("waits", is.Waits).Msg(text)
	if err != nil {
		is.Waits = fmt.Sprintf("the new daemon has not said that it serves (%v), and the old one cannot go on because a disk hangs: "+
			"look at urbdadm status, and start the daemon if none runs", err)
	}
	if err := errors.Join(notify("MAINPID="+strconv.Itoa(pid)+"\nREADY=1"), notifyDone()); err != nil {
		s.d.log.Warn().Err(err).Msg("notify systemd")
	}
	s.verdict <- answer{Text: text, Waits: is.Waits}
	select {
	case <-s.told:
	case <-time.After(time.Second): // The client does not read its answer.
	}
}

// predecessor is the daemon that started us.
type predecessor struct{ *handoverConn }

// runSuccessor runs a daemon that another daemon has started.
func runSuccessor(o options) error {
	const fd = 3 // the first of exec.Cmd.ExtraFiles
	if _, err := unix.Getpeername(fd); err != nil {
		return fmt.Errorf("%s is how a running urbd starts its successor: see urbd upgrade --help", takeOver)
	}
	_ = shareMounts() // This has to come while fd still survives an exec. newDaemon logs a failure.
	unix.CloseOnExec(fd)
	p := &predecessor{newHandoverConn(os.NewFile(fd, "predecessor"))}
	err := client.CheckLevel()
	if err == nil {
		err = run(o, p)
	}
	if err != nil {
		_ = p.send(done{Err: err.Error()}) // The predecessor may have gone, or may have given up on us already.
	}
	return err
}

// await sends the hello, and takes over the resources of each batch until the predecessor has closed everything. It
// returns the admin socket, if the predecessor has it.
func (p *predecessor) await(ctx context.Context, n batchReceiver, log zerolog.Logger) (port *os.File, err error) {
	if err := p.send(ownHello()); err != nil {
		return nil, err
	}
	for {
		var given goAhead
		port, err := p.receiveWithFile(&given, time.Second)
		switch {
		case err == nil && len(given.Batch) > 0:
			p.takeBatch(ctx, n, given.Batch, log)
		case err == nil:
			return port, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return nil, fmt.Errorf("the daemon that started us has gone: %w", err)
		}
	}
}

// relieve tells the predecessor that this daemon serves, once the block devices are back.
func (p *predecessor) relieve(ctx context.Context, n *node.Node) {
	_ = p.send(settle(ctx, n, deviceTimeout)) // If the predecessor has gone, this process is the daemon all the same.
	_ = p.conn.Close()
}
