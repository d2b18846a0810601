package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/health/machine"
)

// daemon is the process; it serves until a signal, or until a successor is there.
type daemon struct {
	o    options
	log  zerolog.Logger
	book *logbook.Book // what log has said of trouble
	self string        // path of the program

	crashed bool      // the one before did, by itself
	port    *os.File  // the admin socket; nil before the first term
	lender  io.Closer // lends netlink sockets to tools in other network namespaces
}

// newDaemon prepares the process, which may mean to run the program once more.
func newDaemon(o options) (*daemon, error) {
	book := &logbook.Book{}
	log, err := newLog(o, book)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 {
		return nil, errors.New("urbd has to run as root: it serves block devices and answers for their administration")
	}
	unix.Umask(unix.Umask(0o022) | 0o022) // what we make, and what handlers make, is root's to write
	if err := shareMounts(); err != nil {
		log.Warn().Err(err).Msg("mounts")
	}
	if o.runDir, err = filepath.Abs(o.runDir); err != nil {
		return nil, err
	}
	if err := os.Chdir("/"); err != nil { // the folder it was started in can be unmounted
		return nil, err
	}
	harden(log)
	for _, f := range machine.Vital() {
		log.Warn().Str("check", f.Check).Str("hint", f.Remedy).Msg(f.Problem)
	}
	self, err := os.Executable()
	offerUdevRule(self, log)
	return &daemon{o: o, log: log, book: book, self: self, crashed: reportCrashes(o.runDir, log)}, err
}

// run is the life of the daemon. from, if there is one, serves the resources now.
func run(o options, from *predecessor) error {
	d, err := newDaemon(o)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	var failed *successor
	for {
		heir, err := d.serve(ctx, from, failed)
		if heir == nil {
			return err
		}
		if heir.succeed(err) {
			return nil
		}
		from, failed = nil, heir // we go on
		d.log.Error().EmbedObject(logbook.Note).Msg("the successor failed: back in service")
	}
}

// serve is one term of service: it takes over what is there, and ends when ctx does
// or, with an heir, when one is ready. Block devices stay then, and wait. failed is the heir of our last term, or nil.
func (d *daemon) serve(ctx context.Context, from *predecessor, failed *successor) (*successor, error) {
	n, err := node.New(node.Config{RunDir: d.o.runDir, VarLib: folders.VarLib, Sockets: "/etc/urbd-nbd.conf", Self: d.self, Adm: usermodeHelper(d.self, d.log), Log: d.log, Logbook: d.book, Crashed: d.crashed,
		LocalFlush: os.Getenv(localFlush) == "1", MaxResyncs: maxResyncs(d.log), SumCache: sumCache(d.log), BlockDevicesOnly: os.Getenv("URBD_BLOCK_DEVICES_ONLY") == "1"})
	d.crashed = false // what comes back to us in another term left it as planned
	if err != nil {
		return nil, err
	}
	if from != nil {
		if err = n.Prepare(ctx); err == nil {
			d.port, err = from.await(ctx, n, d.log)
		}
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	ctl := control.New(n, func(err error) { d.log.Warn().Err(err).Msg("an event was lost") })
	begin := time.Now()
	if err := d.checkRunDir(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	lock, taken, err := d.enter(ctl)
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	defer lock.Close()
	ctx, stop := outlastPrimaries(ctx, n.Snapshot, d.log)
	defer stop()
	door, err := openDoor(d, stop, n)
	if err != nil {
		d.log.Warn().Err(err).Msg("urbd upgrade will not work")
	}
	probes, err := openProbes(d.o.runDir, n)
	if err != nil {
		d.log.Warn().Err(err).Msg("urbd probe will not work")
	}
	if err := n.Recover(ctx); err != nil {
		d.log.Error().Err(err).Msg("not everything of the last daemon could be brought back")
	}
	probes.recovered.Store(true)
	d.log.Info().Str("version", version).Int("pid", os.Getpid()).Dur("ms", time.Since(begin)).Msg("ready")
	d.announce(ctx, n, from)
	if failed != nil {
		failed.reportFailure()
	}
	if err = d.answer(ctx, ctl, taken); ctx.Err() != nil {
		err = nil // a signal is how it ends, or an heir
	}
	probes.retire()
	heir := door.close()
	if heir != nil {
		n.ExpectSuccessor()
		heir.giveTurns(n)
	}
	probes.close()
	return d.leave(n, heir, err)
}

// announce says that we serve.
func (d *daemon) announce(ctx context.Context, n *node.Node, from *predecessor) {
	if from != nil {
		from.relieve(ctx, n) // it tells systemd
		return
	}
	if err := notify("READY=1"); err != nil {
		d.log.Warn().Err(err).Msg("notify systemd")
	}
}

// leave ends a term.
func (d *daemon) leave(n *node.Node, heir *successor, err error) (*successor, error) {
	log := d.log.Info()
	if heir == nil {
		_ = notify("STOPPING=1") // systemd asked for it
		if used := n.InUse(); used != "" {
			log = d.log.Warn().Str("devices", used).Str("hint", "I/O of these devices waits for the next daemon; to end them: urbdadm down")
		}
	}
	log.Msg("stopping")
	if heir != nil {
		heir.begin()
	}
	begin := time.Now()
	err = errors.Join(err, n.Close())
	d.log.Info().Dur("ms", time.Since(begin)).Msg("all is closed")
	return heir, err
}
