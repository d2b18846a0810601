package witness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file has the Witness, which listens on one port and gives pairs of servers a third vote. It authenticates each
// caller, and hands the connection to its site, which is the set of resources that share one token. It rereads the list
// of sites whenever a command has changed it.

// DefaultSiteLimit is how many volumes a site may have unless the operator says otherwise.
const DefaultSiteLimit = 1000

// Config is what a witness needs.
type Config struct {
	Folder    Folder
	SiteLimit int // Zero stands for DefaultSiteLimit.
	Log       zerolog.Logger

	MessagePeriod time.Duration // The interval between two polls for messages. Zero stands for the default.
}

// A Witness serves the sites of one folder.
type Witness struct {
	Config
	lock       *os.File
	admission  admissionQueue
	tasks      sync.WaitGroup
	sampledLog zerolog.Logger // Rate-limited, for events that anybody can cause.

	folderTrouble atomic.Value // The string that FolderTrouble returns.
	notifyConfig  atomic.Pointer[notifyConfig]

	stopAdmin func() // It closes the socket for commands.

	ctx    context.Context
	cancel context.CancelFunc

	reloading chan struct{} // It holds an element while the sites are read.
	loaded    fs.FileInfo   // Of the file of the sites, when it was last read.

	mu    sync.Mutex
	sites map[link.Number]*site
}

// Open takes the folder, which no other witness may use meanwhile, and reads it.
func Open(c Config) (*Witness, error) {
	c.SiteLimit = cmp.Or(c.SiteLimit, DefaultSiteLimit)
	lock, err := c.Folder.lock("witness.lock", filelock.Try)
	if errors.Is(err, filelock.ErrHeld) {
		return nil, fmt.Errorf("another witness runs with the folder %s. One witness serves all sites, and 'urbd witness token SITE' adds one", c.Folder)
	} else if err != nil {
		return nil, err
	}
	w := &Witness{Config: c, lock: lock, reloading: make(chan struct{}, 1), sites: map[link.Number]*site{}, admission: admissionQueue{limit: admissionLimit(), groups: map[groupKey]*callerGroup{}},
		sampledLog: c.Log.Sample(&zerolog.BurstSampler{Burst: 1, Period: time.Minute})}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.notifyConfig.Store(&notifyConfig{})
	w.stopAdmin = w.serveAdmin()
	if err := w.reload(); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// admissionLimit returns the size of the admission queue, which leaves most descriptors to the links.
func admissionLimit() int {
	limit := unix.Rlimit{Cur: 1024}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // Without an answer, the usual limit is assumed.
	return int(min(1024, limit.Cur/4+1))
}

// Close ends all links, and gives the folder up. Serve must have returned.
func (w *Witness) Close() {
	w.cancel()
	w.stopAdmin()
	w.tasks.Wait()
	for _, s := range w.allSites() {
		s.stop()
	}
	_ = w.lock.Close() // Nothing was written.
}

// Serve answers callers until ctx ends, and then closes the listener.
func (w *Witness) Serve(ctx context.Context, ln net.Listener) {
	context.AfterFunc(ctx, func() { _ = ln.Close() })
	w.tasks.Go(w.watch)
	w.tasks.Go(w.sendMessages)
	w.tasks.Go(w.watchFolder)
	for ctx.Err() == nil {
		c, err := ln.Accept()
		if err == nil {
			seat := w.admission.enter(c)
			w.tasks.Go(func() { w.answer(seat, nil) })
		} else if ctx.Err() == nil {
			w.sampledLog.Error().Err(err).Msg("a caller cannot be accepted. Raise the limit on open files, of which each resource needs two")
			_ = pause.For(ctx, 100*time.Millisecond)
		}
	}
}

// watch follows the commands that change the sites, and has the sites dial their servers.
func (w *Witness) watch() {
	for pause.For(w.ctx, time.Second) == nil {
		w.reloadOrComplain()
		for _, s := range w.allSites() {
			s.callServers()
		}
	}
}

func (w *Witness) allSites() []*site {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.sites))
}

func (w *Witness) site(n link.Number) *site {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sites[n]
}

func (w *Witness) reloadOrComplain() {
	if err := w.reload(); err != nil {
		w.sampledLog.Error().Err(err).Msg("the witness goes on with the sites that it knows, and could not start again")
	}
}

// reload reads the file of the sites if that has changed.
func (w *Witness) reload() error {
	select {
	case w.reloading <- struct{}{}:
		defer func() { <-w.reloading }()
	case <-time.After(time.Second): // Unauthenticated callers get here, and must not pile up behind a slow disk.
		return nil
	}
	info, _ := os.Stat(w.Folder.sitesPath()) // Reading the file reports the error.
	if old := w.loaded; info != nil && old != nil && os.SameFile(info, old) && info.ModTime().Equal(old.ModTime()) && info.Size() == old.Size() {
		return nil
	}
	entries, err := w.Folder.sites()
	isLost := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isLost {
		return err
	}
	sites := map[link.Number]*site{}
	for _, e := range entries {
		s := w.site(e.token.Site())
		if s == nil {
			if s, err = w.openSite(e); err != nil {
				return err
			}
		}
		s.setCalls(e.Calls)
		sites[s.number] = s
	}
	before := w.allSites()
	w.mu.Lock()
	w.sites, w.loaded = sites, info
	w.mu.Unlock()
	for _, s := range before {
		if sites[s.number] == nil {
			w.drop(s, isLost)
		}
	}
	return nil
}

// drop stops a site that is no longer in the folder. After the loss of the folder the witness could keep voting until
// its next start. It does not, so that the servers report the loss while both are still healthy.
func (w *Witness) drop(s *site, isLost bool) {
	s.stop()
	if isLost {
		s.log.Error().Msg("the folder has lost the site. Make a new token with 'urbd witness token SITE', and give it to 'urbdadm apply --witness' there")
		return
	}
	s.log.Info().AnErr("error", os.RemoveAll(w.Folder.ofSite(s.number))).Msg("the token is revoked")
}

// answer serves a connection until it ends, whichever end has dialed. linked is called when a link is up, and may be
// nil.
func (w *Witness) answer(c *caller, linked func(link.ID)) {
	defer c.conn.Close()
	defer w.admission.leave(c)
	defer context.AfterFunc(w.ctx, func() { _ = c.conn.Close() })()
	_ = c.conn.SetDeadline(time.Now().Add(link.HandshakeTimeout)) // It fails only for a closed socket.
	id, err := link.ReadID(c.conn)
	if err != nil {
		return
	}
	s := w.site(id.Site)
	if s == nil {
		w.reloadOrComplain() // The token may have been made a moment ago.
		s = w.site(id.Site)
	}
	if s == nil {
		w.sampledLog.Warn().Stringer("from", sourceOf(c.conn)).Msg("a caller has a token that this witness does not know")
		link.Reject(c.conn)
		return
	}
	w.admission.promote(c)
	if secure, err := link.AuthenticateCaller(c.conn, s.token.Key(id.Resource, id.Node)); err == nil {
		s.serve(newSession(id, c.conn, secure), func() {
			w.admission.leave(c)
			if linked != nil {
				linked(id)
			}
		})
	}
}
