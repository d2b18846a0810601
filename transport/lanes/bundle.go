package lanes

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/usertls"
	"golang.org/x/sys/unix"
)

// This file keeps the lanes of one connection connected. A lane is the pair of sockets, data and control, of one
// network path. The Bundle runs a goroutine for each path, which connects the path again when its lane has been closed,
// or has carried as many bytes as its keys allow. The transport.Link that uses the lanes learns of changes through the
// eventfd Bell.

// Most is how many lanes a connection can have. Further paths stand by.
const Most = 16

// Sockets are the descriptors of a lane: data, control.
type Sockets [2]int

func (s Sockets) close() error { return errors.Join(unix.Close(s[0]), unix.Close(s[1])) }

// Lane is a path that is connected.
type Lane struct {
	Sockets Sockets
	Ciphers usertls.Pair

	path    route.Path
	wanted  context.Context
	dismiss context.CancelFunc // ends wanted
	gone    chan struct{}
	settled atomic.Bool

	bytesLeft uint64 // The bytes that its keys may still protect. It is 0 if they are used up, or if there are none.
	worn      chan struct{}
}

// Carried counts bytes that the lane has sent or received. Only one goroutine may call it. Both ends count the same
// bytes, so both begin to replace a lane whose keys are used up.
func (l *Lane) Carried(bytes uint64) {
	if l.bytesLeft == 0 {
		return
	}
	l.bytesLeft -= min(bytes, l.bytesLeft)
	if l.bytesLeft == 0 {
		close(l.worn)
	}
}

// Wanted is false once the path was removed, or has a newer lane.
func (l *Lane) Wanted() bool { return l.wanted.Err() == nil }

// Settled tells whether the peer, too, will have taken the lane into use by now.
func (l *Lane) Settled() bool { return l.settled.Load() }

// Options are the additional parameters of a connection with lanes.
type Options struct {
	PingInt  time.Duration // The idle time after which TCP probes whether a lane still works.
	Changed  func()        // as in Config
	KeyBytes uint64        // as in Config, if the connection is encrypted
}

// Config has the first lane of a Bundle, and the means to connect further ones.
type Config struct {
	Path           route.Path // The path over which the handshake was done.
	Sockets        Sockets
	Ciphers        usertls.Pair  // All lanes have some, or none has.
	Sent, Received uint32        // How many chunks the handshake has sent and received on the data stream.
	Settle         time.Duration // The time after which a new lane is Settled.
	KeyBytes       uint64        // After so many bytes a lane is replaced by one with new keys. 0 means never.

	// Join connects one more path. It fails only with the end of ctx.
	Join func(context.Context, route.Path) (Sockets, usertls.Pair, error)
	// Changed is called after a lane came or went, and may block.
	Changed func()
}

// Bundle owns the lanes of a connection, and keeps connecting those that are missing. Safe for
// concurrent use; no method waits.
type Bundle struct {
	Config
	Bell int // an eventfd that counts up when a lane has come, or is no longer wanted

	mu      sync.Mutex
	lanes   [Most]*Lane
	keepers map[route.Path]context.CancelFunc // Each entry cancels the goroutine of its path. The map is nil after Close.
}

// New takes the sockets over, also if it fails.
func New(c Config) (*Bundle, error) {
	bell, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("eventfd for the paths of a connection: %w", err), c.Sockets.close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	b := &Bundle{Config: c, Bell: bell, keepers: map[route.Path]context.CancelFunc{c.Path: cancel}}
	go b.keep(ctx, c.Path, b.add(ctx, c.Path, c.Sockets, c.Ciphers))
	return b, nil
}

// Want says which paths there are from now on.
func (b *Bundle) Want(paths []route.Path) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.keepers == nil {
		return
	}
	for path, cancel := range b.keepers {
		if !slices.Contains(paths, path) {
			cancel()
			delete(b.keepers, path)
			b.ring()
		}
	}
	for _, path := range paths {
		if b.keepers[path] == nil && len(b.keepers) < Most {
			ctx, cancel := context.WithCancel(context.Background())
			b.keepers[path] = cancel
			go b.keep(ctx, path, nil)
		}
	}
}

// keep connects a path again and again, while it is wanted.
func (b *Bundle) keep(ctx context.Context, path route.Path, l *Lane) {
	for {
		if l != nil {
			b.Changed()
			select {
			case <-l.gone:
				b.Changed()
			case <-l.worn:
			}
		}
		s, ciphers, err := b.Join(ctx, path)
		if err != nil {
			return
		}
		if old := l; old != nil { // It may be the only lane, so it stays until the peer has the new one too.
			time.AfterFunc(b.Settle, func() { b.dismiss(old) })
		}
		l = b.add(ctx, path, s, ciphers)
	}
}

func (b *Bundle) dismiss(l *Lane) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l.dismiss()
	if b.keepers != nil {
		b.ring()
	}
}

// add returns nil for sockets that are of no use any more.
func (b *Bundle) add(wanted context.Context, path route.Path, s Sockets, ciphers usertls.Pair) *Lane {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.lanes[:], nil)
	if i < 0 || b.keepers == nil {
		_ = s.close() // the peer sees that
		return nil
	}
	l := &Lane{Sockets: s, Ciphers: ciphers, path: path, gone: make(chan struct{}), bytesLeft: b.KeyBytes, worn: make(chan struct{})}
	l.wanted, l.dismiss = context.WithCancel(wanted)
	time.AfterFunc(b.Settle, func() { l.settled.Store(true) })
	b.lanes[i] = l
	b.ring()
	return l
}

func (b *Bundle) ring() {
	_, _ = unix.Write(b.Bell, binary.NativeEndian.AppendUint64(nil, 1)) // it is open, and far from full
}

// Lanes returns the lanes. Each keeps its index until Release.
func (b *Bundle) Lanes() [Most]*Lane {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lanes
}

// Paths returns those that are connected and wanted.
func (b *Bundle) Paths() (paths []route.Path) {
	for _, l := range b.Lanes() {
		if l != nil && l.Wanted() && !slices.Contains(paths, l.path) {
			paths = append(paths, l.path)
		}
	}
	return paths
}

// Release closes the lane with an index, if there is one.
func (b *Bundle) Release(slot int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.lanes[slot]
	if l == nil {
		return nil
	}
	b.lanes[slot] = nil
	defer close(l.gone)
	return l.Sockets.close()
}

// Close closes all descriptors, and ends the connecting.
func (b *Bundle) Close() error {
	b.mu.Lock()
	keepers := b.keepers
	b.keepers = nil
	b.mu.Unlock()
	if keepers == nil {
		return nil
	}
	for _, cancel := range keepers {
		cancel()
	}
	err := unix.Close(b.Bell)
	for slot := range Most {
		err = errors.Join(err, b.Release(slot))
	}
	return err
}
