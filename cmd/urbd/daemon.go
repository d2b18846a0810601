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

// This file has the lifetime of the daemon's process. run prepares the process once, and serve then recovers the
// resources of the previous daemon and answers the tools, until a signal or an upgrade ends that. In an upgrade the new
// daemon is the successor, and the old one its predecessor (successor.go). The resources themselves are in node.Node.

// daemon is the state of the process, which serves until it gets a signal or a successor takes over. A term is one
// period of serving. A process has more than one term only if a successor fails, and the process takes the resources
// back.
type daemon struct {
	o    options
	log  zerolog.Logger
	book *logbook.Book // It collects the log's warnings and errors for 'urbdadm health'.
	self string        // The path of this program.

	crashed bool      // The previous daemon has crashed, and was not killed from outside.
	port    *os.File  // The admin socket. It is nil before the first term.
	lender  io.Closer // It lends netlink sockets to tools in other network namespaces.
}

// newDaemon prepares the process. To leave a private mount namespace, it may execute the program again.
func newDaemon(o options) (*daemon, error) {
	book := &logbook.Book{}
	log, err := newLog(o, book)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 {
		return nil, errors.New("urbd has to run as root: it serves block devices and answers for their administration")
	}
	unix.Umask(unix.Umask(0o022) | 0o022) // Only root may write the files that the daemon and its handlers create.
	if err := shareMounts(); err != nil {
		log.Warn().Err(err).Msg("mounts")
	}
	if o.runDir, err = filepath.Abs(o.runDir); err != nil {
		return nil, err
	}
	if err := os.Chdir("/"); err != nil { // The folder in which the daemon was started can then be unmounted.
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

// run runs the daemon until it ends. from is the daemon that serves the resources now, or nil if this is no upgrade.
func run(o options, from *predecessor) error {
	d, err := newDaemon(o)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	var failed *successor
	for {
		next, err := d.serve(ctx, from, failed)
		if next == nil {
			return err
		}
		if next.takeOver(err) {
			return nil
		}
		from, failed = nil, next // The successor has failed, so this process begins another term.
		d.log.Error().EmbedObject(logbook.Note).Msg("the successor failed: back in service")
	}
}

// serve runs one term. It takes over the existing resources, and returns when ctx ends or when a successor is ready,
// which it then returns. The block devices stay in both cases, and their I/O waits. failed is the successor that has
// failed at the end of the previous term, or nil.
func (d *daemon) serve(ctx context.Context, from *predecessor, failed *successor) (*successor, error) {
	n, err := node.New(node.Config{RunDir: d.o.runDir, VarLib: folders.VarLib, Sockets: "/etc/urbd-nbd.conf", Self: d.self, Adm: usermodeHelper(d.self, d.log), Log: d.log, Logbook: d.book, Crashed: d.crashed,
		LocalFlush: os.Getenv(localFlush) == "1", MaxResyncs: maxResyncs(d.log), ChecksumCache: sumCache(d.log), BlockDevicesOnly: os.Getenv("URBD_BLOCK_DEVICES_ONLY") == "1"})
	d.crashed = false // A later term takes over resources that this process has closed in order.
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
	upgradeServer, err := listenForUpgrades(d, stop, n)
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
	err = d.answer(ctx, ctl, taken)
	if ctx.Err() != nil {
		err = nil // A signal or an upgrade has ended the term, which is no error.
	}
	probes.retire()
	next := upgradeServer.close()
	if next != nil {
		n.ExpectSuccessor()
		next.giveBatches(n)
	}
	probes.close()
	return d.leave(n, next, err)
}

// announce tells systemd, or the predecessor, that this daemon is serving.
func (d *daemon) announce(ctx context.Context, n *node.Node, from *predecessor) {
	if from != nil {
		from.relieve(ctx, n) // systemd hears of this daemon from the predecessor.
		return
	}
	if err := notify("READY=1"); err != nil {
		d.log.Warn().Err(err).Msg("notify systemd")
	}
}

// leave ends a term by closing all resources.
func (d *daemon) leave(n *node.Node, next *successor, err error) (*successor, error) {
	log := d.log.Info()
	if next == nil {
		_ = notify("STOPPING=1") // The daemon stops whether or not systemd hears of it.
		if used := n.InUse(); used != "" {
			log = d.log.Warn().Str("devices", used).Str("hint", "I/O of these devices waits for the next daemon; to end them: urbdadm down")
		}
	}
	log.Msg("stopping")
	if next != nil {
		next.begin()
	}
	begin := time.Now()
	err = errors.Join(err, n.Close())
	d.log.Info().Dur("ms", time.Since(begin)).Msg("all is closed")
	return next, err
}
