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

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file has both ends of "urbd upgrade": the command, and the server in the running daemon that gets its request
// over a Unix socket. The server refuses an upgrade that would stall I/O or lose a connection. Otherwise it starts the
// new program as the daemon's successor, and successor.go hands the resources over.

const upgradeUsage = `Usage: urbd upgrade [options] [PROGRAM]

Has the running daemon hand over to PROGRAM, or to the program that is called here.
Both versions are up for a moment; then I/O of the block devices comes to rest,
waits for some tenths of a second, and goes on with the new one. Nothing that uses
the devices notices anything else. Only what a Primary elsewhere writes meanwhile
is resynchronised. A program that does not start, or fails before it serves, is
taken out again. While a Primary elsewhere is synchronised from this node alone,
it waits 10 s, and then refuses. It also refuses if a connection that is up now
could not be made again, for example because a certificate has expired, if a
Primary cannot store its vote, if a hung disk would hold up the hand-over, or if
a peer needs more than 5 s for the writes that are under way.

PROGRAM can be an older version, too. But nothing is handed over between
versions that are more than one release apart: go by way of each release.

Example:
  install -m 755 bin/urbd /usr/local/sbin/urbd
  /usr/local/sbin/urbd upgrade

Under systemd, "systemctl reload urbd" does the same.

Options:
`

// upgradeRequest is what "urbd upgrade" sends to the daemon.
type upgradeRequest struct {
	Program string `json:"Program"`
	// Dev and Ino identify the program's file, because the daemon may see other mounts.
	Dev   uint64 `json:"Dev"`
	Ino   uint64 `json:"Ino"`
	Force bool   `json:"Force,omitempty"` // It overrides the refusals for connections, votes, hung disks and slow writes.
}

// answer is the daemon's reply to "urbd upgrade" and to "urbd probe". Waits says what is not ready yet.
type answer struct {
	Text  string `json:"Text,omitempty"`
	Waits string `json:"Waits,omitempty"`
	Err   string `json:"Err,omitempty"`
}

// upgrade is the command "urbd upgrade".
func upgrade(args []string, out, errs io.Writer) error {
	var o options
	f := flag.NewFlagSet("urbd upgrade", flag.ContinueOnError)
	f.SetOutput(errs)
	f.StringVar(&o.runDir, "run-dir", folders.Run, "The running daemon keeps its state in this folder.")
	force := f.Bool("force", false, "Upgrade although connections could not be made again, or I/O would wait for a vote, a disk or a resync.")
	f.Usage = func() {
		fmt.Fprint(errs, upgradeUsage)
		f.PrintDefaults()
	}
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() > 1 {
		f.Usage()
		return fmt.Errorf("one program is enough, %q is another one. Nothing was done", f.Arg(1))
	}
	program, err := os.Executable()
	if f.NArg() == 1 {
		program, err = filepath.Abs(f.Arg(0))
	}
	if err != nil {
		return err
	}
	a, err := ask(o.runDir, program, *force)
	switch {
	case err != nil:
		return err
	case a.Err != "":
		return fmt.Errorf("%s: %s", program, a.Err)
	}
	fmt.Fprintln(out, a.Text)
	if a.Waits != "" {
		return errors.New(a.Waits)
	}
	return nil
}

// ask sends the request to the daemon and waits for its answer.
func ask(runDir, program string, force bool) (a answer, err error) {
	st, err := statProgram(program)
	if err != nil {
		return a, err
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: upgradeSocketPath(runDir), Net: "unix"})
	if err != nil {
		return a, fmt.Errorf("no urbd that can hand over runs here (%w): if none runs, systemctl start urbd; otherwise systemctl restart urbd", err)
	}
	defer conn.Close()
	if err := sendUpgradeRequest(conn, upgradeRequest{program, st.Dev, st.Ino, force}); err != nil {
		return a, fmt.Errorf("ask the daemon: %w", err)
	}
	if err := jsonform.NewReader(conn).Read(&a); err != nil {
		return a, fmt.Errorf("the daemon did not answer (%w): its log says why; urbdsetup status shows whether it serves", err)
	}
	return a, nil
}

// statProgram finds a program that can be run.
func statProgram(path string) (*unix.Stat_t, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Mode&0o111 == 0 {
		return nil, fmt.Errorf("%s is not a program: give the path of an urbd", path)
	}
	return &st, nil
}

func upgradeSocketPath(runDir string) string { return filepath.Join(runDir, "upgrade.sock") }

// served is the part of a node.Node that the checks before an upgrade need.
type served interface {
	Snapshot() []control.Resource
	Reconnectable() error
	CheckVoteStore() error
	CheckHungDisks() error
	CheckSlowWrites() error
}

// upgradeServer accepts the requests of "urbd upgrade" on a socket that only root may use.
type upgradeServer struct {
	d      *daemon
	listen *net.UnixListener
	stop   func() // It makes the daemon stop serving, so that the handover begins.
	node   served

	one  sync.Mutex // It allows one upgrade at a time.
	mu   sync.Mutex
	shut bool
	next *successor
}

// listenForUpgrades listens, and replaces the socket of a previous daemon.
func listenForUpgrades(d *daemon, stop func(), n served) (*upgradeServer, error) {
	x := &upgradeServer{d: d, stop: stop, node: n}
	path := upgradeSocketPath(d.o.runDir)
	_ = os.Remove(path) // If this fails, the next line says so.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return x, fmt.Errorf("upgrade socket: %w", err)
	}
	l.SetUnlinkOnClose(true)
	if err := os.Chmod(path, 0o600); err != nil { // A client that connects before this still has its rights checked.
		return x, errors.Join(err, l.Close())
	}
	x.listen = l
	go x.run()
	return x, nil
}

func (x *upgradeServer) run() {
	for {
		c, err := x.listen.AcceptUnix()
		if err != nil {
			return // The listener was closed.
		}
		go x.serveClient(c)
	}
}

// serveClient reads one request and answers it.
func (x *upgradeServer) serveClient(c *net.UnixConn) {
	defer c.Close()
	o, err := receiveUpgradeRequest(c)
	if err != nil {
		_ = jsonform.Write(c, answer{Err: err.Error()}) // The client may have gone.
		return
	}
	told := make(chan struct{})
	defer close(told)
	a := x.runUpgrade(&o, told)
	if a.Err != "" {
		x.d.log.Error().EmbedObject(logbook.Note).Str("program", o.Program).Str("why", a.Err).Msg("no upgrade")
	}
	_ = jsonform.Write(c, a) // The client may have gone.
}

// runUpgrade starts a successor, and ends the daemon's term when that is ready. told is closed when the client has been
// answered.
func (x *upgradeServer) runUpgrade(o *upgradeRequest, told <-chan struct{}) answer {
	if !x.one.TryLock() {
		return answer{Err: "another upgrade is under way"}
	}
	defer x.one.Unlock()
	st, err := statProgram(o.Program)
	if err != nil || st.Dev != o.Dev || st.Ino != o.Ino {
		return answer{Err: "the daemon, which is in another mount namespace than you, does not see this file: put the program where both see it, or systemctl restart urbd"}
	}
	if err := awaitNoDependentPrimary(x.node.Snapshot); err != nil {
		return answer{Err: fmt.Sprintf("not upgraded, urbd %s serves on: %v", version, err)}
	}
	if err := x.keepsServing(o); err != nil {
		return answer{Err: fmt.Sprintf("not upgraded, urbd %s serves on: %v", version, err)}
	}
	x.d.log.Info().Str("program", o.Program).Msg("starting a successor")
	s, err := startSuccessor(x.d, o.Program)
	if err != nil {
		return answer{Err: fmt.Sprintf("not upgraded, urbd %s serves on: %v", version, err)}
	}
	if err := x.keepsConnections(o); err != nil {
		_ = s.end() // The error only says that the process was killed.
		return answer{Err: fmt.Sprintf("not upgraded, urbd %s serves on: %v", version, err)}
	}
	verdict := make(chan answer, 1)
	s.verdict, s.told = verdict, told
	if !x.setSuccessor(s) {
		return answer{Err: errors.Join(errors.New("the daemon is stopping"), s.end()).Error()}
	}
	x.stop()
	return <-verdict
}

// keepsConnections refuses a successor that is ready if connections would stay down after it has
// taken over. This is checked last, so that the verdict is fresh.
func (x *upgradeServer) keepsConnections(o *upgradeRequest) error {
	why := x.node.Reconnectable()
	if why != nil && o.Force {
		x.d.log.Warn().Err(why).Msg("upgrade --force: these connections may stay down")
		return nil
	}
	return wouldLose(why)
}

// keepsServing refuses an upgrade after which I/O would wait, for a vote to be stored, a disk that hangs, or a resync.
func (x *upgradeServer) keepsServing(o *upgradeRequest) error {
	why := errors.Join(x.node.CheckVoteStore(), x.node.CheckHungDisks(), x.node.CheckSlowWrites())
	switch {
	case why == nil:
		return nil
	case o.Force:
		x.d.log.Warn().Err(why).Msg("upgrade --force: I/O may wait until this is fixed")
		return nil
	}
	return fmt.Errorf("%w. I/O would wait after the upgrade. Fix that, and repeat the command. 'urbd upgrade --force' goes on all the same", why)
}

func (x *upgradeServer) setSuccessor(s *successor) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.shut {
		x.next = s
	}
	return !x.shut
}

// close stops accepting upgrades. It returns the successor that is ready, or nil.
func (x *upgradeServer) close() *successor {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.shut = true
	if x.listen != nil {
		_ = x.listen.Close()
	}
	return x.next
}
