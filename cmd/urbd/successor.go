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

// takeOver is the command by which a daemon starts its successor. The two talk
// over a socket pair, a line of JSON each:
//
//	old                       new
//	  --starts-->             prepares all that can be had beside the old one
//	  <--hello--              it could begin now
//	  (with many resources, some of them go ahead in turns: see turns.go)
//	brings I/O to rest, closes everything
//	  --go, admin socket-->   rebuilds the resources, takes the block devices over
//	  <--done--               it serves
//	tells systemd, exits
//
// Until "done" the old one is ready to go on: if the new one dies, fails or says
// nothing for too long, it is killed, and the old one takes over what it gave away.
const takeOver = "take-over"

// How long the new one may need: to get ready, while the old one serves; to serve,
// while I/O waits; of which for block devices to come back.
const (
	readyPatience  = 30 * time.Second
	servePatience  = 20 * time.Second
	devicePatience = 10 * time.Second
)

// hello is what a successor says when it is ready. It learns the level of its predecessor from that daemon's facts.
type hello struct {
	Version string
	Level   release.Level
	Err     string `json:",omitempty"`
}

func ownHello() hello {
	return hello{Version: version, Level: release.Current}
}

// word tells the successor what it may take over: the resources of a turn, or without any, all the rest.
type word struct {
	Turn []string `json:",omitempty"`
}

type done struct {
	Waits string `json:",omitempty"` // devices that are not back yet, and why
	Err   string `json:",omitempty"`
}

// successor is a process that is about to take over from us.
type successor struct {
	d       *daemon
	line    *line
	cmd     *exec.Cmd
	hello   hello
	began   time.Time       // when the I/O that waits now began to; zero if none does
	longest time.Duration   // the longest pause of the turns that are over
	lags    bool            // I/O of an earlier turn may still wait
	failed  error           // why a turn has failed, and after succeed why it was taken out
	verdict chan<- answer   // what becomes of it, for who asked
	told    <-chan struct{} // closed when who asked knows
}

// startSuccessor runs program beside us until it is ready to take over.
func startSuccessor(d *daemon, program string) (*successor, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("socketpair: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "successor"), os.NewFile(uintptr(fds[1]), "daemon")
	s := &successor{d: d, line: newLine(ours), cmd: exec.Command(program, append([]string{takeOver}, d.o.args()...)...)}
	s.cmd.Stdout, s.cmd.Stderr, s.cmd.ExtraFiles = os.Stdout, os.Stderr, []*os.File{theirs}
	err = s.cmd.Start()
	_ = theirs.Close() // the child has it
	if err != nil {
		return nil, errors.Join(fmt.Errorf("it does not start: %w", err), ours.Close())
	}
	if err := s.line.hear(&s.hello, readyPatience); err != nil {
		return nil, s.notReady(err)
	}
	if err := s.fits(); err != nil {
		_ = s.end() // it fails as it was killed
		return nil, err
	}
	return s, nil
}

// notReady says why there was no hello.
func (s *successor) notReady(why error) error {
	_ = s.end() // how it ended is known then
	switch {
	case errors.Is(why, os.ErrDeadlineExceeded):
		return fmt.Errorf("it did not say within %v that it is ready, and was killed: is it urbd?", readyPatience)
	case isEOF(why):
		return fmt.Errorf("it ended (%v) before it was ready: it is not urbd, or far too old, or the daemon's log says what is wrong", s.cmd.ProcessState)
	}
	return fmt.Errorf("it is not urbd: %w", why)
}

// fits also holds against --force, because the two daemons would misread what is handed over.
func (s *successor) fits() error {
	if s.hello.Err != "" {
		return errors.New(s.hello.Err)
	}
	return release.Accept("the successor", s.hello.Level)
}

// end kills the process, if it has not ended, and waits until it is gone.
func (s *successor) end() error {
	_ = s.line.conn.Close() // a socket: nothing can be lost
	_ = s.cmd.Process.Kill()
	return s.cmd.Wait()
}

// begin marks when I/O began to wait.
func (s *successor) begin() {
	if s.began.IsZero() {
		s.began = time.Now()
	}
}

// succeed hands over, after we closed everything, closing with that error. It
// returns false if we have to go on.
func (s *successor) succeed(closing error) bool {
	if closing != nil {
		s.d.log.Error().Err(closing).Msg("what is handed over was not closed in order")
	}
	mayReturn := !errors.Is(closing, node.ErrStuck) // or engines of ours live
	var is done
	err := s.failed
	if err == nil {
		err = s.letGo()
	}
	if err == nil {
		err = s.hearDone(&is)
	}
	if err != nil && mayReturn {
		s.failed = fmt.Errorf("urbd %s failed (%w) and was taken out again after %v: urbd %s serves on; the daemon's log says more",
			s.hello.Version, err, time.Since(s.began).Round(time.Millisecond), version)
		_ = s.end() // it fails as it was killed
		return false
	}
	s.handedOver(&is, err)
	return true
}

// reportFailure answers the command after succeed has returned false. The answer says that we serve on, so it is given when we do.
func (s *successor) reportFailure() { s.verdict <- answer{Err: s.failed.Error()} }

// hearDone waits until the successor serves what it was given.
func (s *successor) hearDone(is *done) error {
	if err := s.line.hear(is, servePatience); err != nil || is.Err == "" {
		return err
	}
	return errors.New(is.Err)
}

// letGo says that it is the successor's turn, and gives it the admin port.
func (s *successor) letGo() error {
	if s.d.port != nil {
		return s.line.give(word{}, s.d.port)
	}
	return s.line.say(word{})
}

// handedOver tells everybody who is the daemon now.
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
	case <-time.After(time.Second): // it does not read
	}
}

// predecessor is the daemon that started us.
type predecessor struct{ *line }

// runSuccessor is the life of a daemon that another one started.
func runSuccessor(o options) error {
	const fd = 3 // the first of exec.Cmd.ExtraFiles
	if _, err := unix.Getpeername(fd); err != nil {
		return fmt.Errorf("%s is how a running urbd starts its successor: see urbd upgrade --help", takeOver)
	}
	_ = shareMounts() // while fd outlives an exec; what is wrong newDaemon says
	unix.CloseOnExec(fd)
	p := &predecessor{newLine(os.NewFile(fd, "predecessor"))}
	err := client.CheckLevel()
	if err == nil {
		err = run(o, p)
	}
	if err != nil {
		_ = p.say(done{Err: err.Error()}) // it may have gone, or known better
	}
	return err
}

// await says that we are ready and takes over the turns until the other one has closed
// everything. It returns the admin socket, if the other one has it.
func (p *predecessor) await(ctx context.Context, n heirOfTurns, log zerolog.Logger) (port *os.File, err error) {
	if err := p.say(ownHello()); err != nil {
		return nil, err
	}
	for {
		var given word
		port, err := p.take(&given, time.Second)
		switch {
		case err == nil && len(given.Turn) > 0:
			p.takeTurn(ctx, n, given.Turn, log)
		case err == nil:
			return port, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return nil, fmt.Errorf("the daemon that started us has gone: %w", err)
		}
	}
}

// relieve says that we serve, once block devices are back.
func (p *predecessor) relieve(ctx context.Context, n *node.Node) {
	_ = p.say(settle(ctx, n, devicePatience)) // if it has gone, we are the daemon all the same
	_ = p.conn.Close()
}
