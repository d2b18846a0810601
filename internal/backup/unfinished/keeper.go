package unfinished

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// Resource is what a Keeper needs from the daemon.
type Resource interface {
	View() View
	Send(ctx context.Context, node uint8, n Note) error
}

// View is the state of a resource at one moment.
type View struct {
	Name      string
	IsPrimary bool
	Stamps    Stamps
	Peers     []Peer // Those that are connected.
}

// A Peer is a connected node.
type Peer struct {
	Node uint8
	Name string
	// Vouches says that this node cannot go on with older data than the peer has.
	Vouches bool
}

// Stamps name the meta data of this node's disks, by volume.
type Stamps map[uint32]uint64

func (s Stamps) overlap(other Stamps) bool {
	for volume, stamp := range s {
		if theirs, has := other[volume]; has && theirs == stamp {
			return true
		}
	}
	return false
}

// Note is what a keeper tells a peer.
type Note struct {
	Restore control.Restore `json:"restore"`
	Heard   int64           `json:"heard,omitempty"`    // The turn of the receiver's last note. The sender has stored what follows from it.
	IsHello bool            `json:"is-hello,omitempty"` // The sender has just met the receiver, and asks for a note.
}

const (
	// doubtTurn is lower than that of any other record.
	doubtTurn = -1
	// loadPatience is how long a question waits for the file, whose file system may hang.
	loadPatience = 2 * time.Second
	// admission is how long the command has to connect to the sockets. It ends the admission itself, unless it dies.
	admission = 10 * time.Second
)

// Keeper keeps the record of one resource on one node, and tells it to the peers.
type Keeper struct {
	res      Resource
	home     *kept.Home
	log      zerolog.Logger
	due      chan struct{} // It wakes Run.
	loaded   chan struct{} // It is closed when the file has been read.
	loadedBy time.Time     // No question waits for longer.
	ended    chan struct{} // It is closed when Run has returned.

	file record // What the file has. It belongs to Run.

	mu          sync.Mutex // It is held only for moments, because an engine's thread takes it.
	known       control.Restore
	stamps      Stamps  // The disks to which known belongs.
	shelved     *record // It counts when one of its disks is attached.
	storedTurn  int64   // That of the last version which Run has tried to store.
	storeError  error
	told, sent  map[uint8]Note // The last note from and to each peer, in the present connection.
	admitsUntil time.Time
}

// NewKeeper returns a keeper that does nothing until Run is called.
func NewKeeper(res Resource, home *kept.Home, log zerolog.Logger) *Keeper {
	return &Keeper{res: res, home: home, log: log, due: make(chan struct{}, 1), loaded: make(chan struct{}), ended: make(chan struct{}),
		loadedBy: time.Now().Add(loadPatience), told: map[uint8]Note{}, sent: map[uint8]Note{}}
}

// Wake says that a role, a disk or the configuration has changed.
func (k *Keeper) Wake() {
	select {
	case k.due <- struct{}{}:
	default:
	}
}

// Regreet says that a connection has come or gone, so that notes may have been lost.
func (k *Keeper) Regreet() {
	k.mu.Lock()
	clear(k.told)
	clear(k.sent)
	k.mu.Unlock()
	k.Wake()
}

// Take takes a peer's note. It does not block.
func (k *Keeper) Take(from uint8, n Note) {
	n.Restore.Doubt = ""
	k.mu.Lock()
	k.told[from] = n
	if _, isGreeted := k.sent[from]; isGreeted && n.IsHello {
		k.sent[from] = Note{Heard: doubtTurn} // No note is equal to this one, so the next is sent.
	}
	if n.Restore.IsUnfinished() {
		k.known = newer(k.known, n.Restore)
	}
	k.mu.Unlock()
	k.Wake()
}

// newer returns the version that counts. Of two with the same turn, that is the one which trusts fewer volumes.
func newer(a, b control.Restore) control.Restore {
	if cmp.Or(cmp.Compare(b.Turn, a.Turn), cmp.Compare(len(b.Volumes), len(a.Volumes)), cmp.Compare(b.State, a.State)) > 0 {
		return b
	}
	return a
}

// Current returns the record of the data on these disks. A file system that hangs stops no volume, so after loadPatience
// the answer does without the file.
func (k *Keeper) Current(stamps Stamps) control.Restore {
	select {
	case <-k.loaded:
	case <-time.After(time.Until(k.loadedBy)):
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unshelve(stamps)
	return k.known
}

// unshelve has the file count if it is of these disks. A file that cannot be used may be of any disk.
func (k *Keeper) unshelve(stamps Stamps) {
	switch s := k.shelved; {
	case s == nil:
		return
	case s.Restore.Doubt != "" && len(stamps) > 0:
		if k.known.Turn == 0 {
			k.known = s.Restore
		}
	case s.Stamps.overlap(stamps):
		k.known = newer(k.known, s.Restore)
	default:
		return
	}
	k.shelved, k.stamps = nil, stamps
}

// Facts returns the record, and how far it has spread.
func (k *Keeper) Facts(view View) control.RestoreFacts {
	f := control.RestoreFacts{Restore: k.Current(view.Stamps)}
	k.mu.Lock()
	defer k.mu.Unlock()
	if f.IsStored = k.storedTurn == f.Turn; f.IsStored && k.storeError != nil {
		f.IsStored, f.StoreError = false, fmt.Sprintf("%.400v", k.storeError)
	}
	for _, p := range view.Peers {
		if n, hasSpoken := k.told[p.Node]; !hasSpoken {
			f.Silent = append(f.Silent, p.Name)
		} else if n.Heard < f.Turn {
			f.Awaited = append(f.Awaited, p.Name)
		}
	}
	return f
}

// Set makes next the version that follows the one whose turn it has.
func (k *Keeper) Set(view View, next control.Restore) error {
	k.Current(view.Stamps)
	defer k.Wake()
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case !view.IsPrimary && !next.IsUnfinished():
		return fmt.Errorf("this node is not the Primary of %s. Run the command there, or run 'urbdadm primary %[1]s' first", view.Name)
	case next.Turn != k.known.Turn:
		return fmt.Errorf("another restore of %s has begun or ended meanwhile. 'urbdadm health %[1]s' tells of it", view.Name)
	}
	// The clock orders the restores of nodes that have not heard of each other's.
	next.Turn, next.Doubt = max(next.Turn+1, time.Now().Unix()), ""
	k.known, k.stamps = next, view.Stamps
	return nil
}

// Admit lets clients in although a restore is unfinished, or ends that.
func (k *Keeper) Admit(admits bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.admitsUntil = (time.Time{}); admits {
		k.admitsUntil = time.Now().Add(admission)
	}
}

// IsAdmitting reports whether the command that restores is about to connect.
func (k *Keeper) IsAdmitting() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Now().Before(k.admitsUntil)
}

// Run does the keeper's work until ctx ends. It waits for the file system, so nobody may wait for it but AwaitEnd.
func (k *Keeper) Run(ctx context.Context) {
	defer close(k.ended)
	k.load()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.due:
			k.step(ctx)
		}
	}
}

// AwaitEnd waits a moment for the last write, so that the next keeper of the resource finds it.
func (k *Keeper) AwaitEnd() {
	select {
	case <-k.ended:
	case <-time.After(time.Second):
	}
}

func (k *Keeper) load() {
	defer close(k.loaded)
	if !k.home.Stores() {
		return
	}
	err := k.home.Use(kept.Restore, func(path string) error { return recordFile.Read(path, &k.file) })
	if stored.IsRefused(err) {
		k.file = record{Restore: control.Restore{Turn: doubtTurn, Doubt: fmt.Sprintf("it is not known whether a restore is unfinished, because %.400v", err)}}
	} else if err != nil { // There is no file, or no folder in which one could have been stored.
		if !errors.Is(err, fs.ErrNotExist) {
			k.log.Debug().Err(err).Msg("no record of a restore was read")
		}
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shelved = new(k.file)
}

// step takes what the peers have told, stores it, and only then answers.
func (k *Keeper) step(ctx context.Context) {
	k.mu.Lock()
	told := maps.Clone(k.told) // The view must not be older than a note that it lets in.
	k.mu.Unlock()
	view := k.res.View()
	known := k.merge(view, told)
	err := k.store(view, known)
	k.mu.Lock()
	isNews := err != nil && k.storeError == nil
	k.storedTurn, k.storeError = known.Turn, err
	k.mu.Unlock()
	if isNews {
		k.log.Warn().Err(err).Msg("the record of a restore could not be stored, so after a reboot this node knows only what its peers tell")
	}
	for _, p := range view.Peers {
		if n, isDue := k.noteFor(p.Node, Note{Restore: known, Heard: told[p.Node].Restore.Turn}); isDue {
			if err := k.res.Send(ctx, p.Node, n); err != nil {
				k.log.Debug().Err(err).Msg("a peer was not told of the restore") // Its next connection begins with a greeting.
			}
		}
	}
}

// merge applies the rules 2 to 4.
func (k *Keeper) merge(view View, told map[uint8]Note) control.Restore {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unshelve(view.Stamps)
	if len(view.Peers) == 0 && !view.IsPrimary && !k.stamps.overlap(view.Stamps) {
		if len(k.stamps) > 0 && k.known.Turn != 0 {
			k.shelved = &record{k.stamps, k.known}
		}
		k.known = control.Restore{}
	}
	k.stamps = view.Stamps
	for _, p := range view.Peers {
		if n, has := told[p.Node]; has && (p.Vouches || n.Restore.IsUnfinished()) {
			k.known = newer(k.known, n.Restore)
		}
	}
	return k.known
}

func (k *Keeper) store(view View, known control.Restore) error {
	k.mu.Lock()
	isFileNeeded := k.shelved != nil && known.Turn == 0 // Its disks may yet be attached.
	k.mu.Unlock()
	isSame := k.file.Restore.Turn == known.Turn && (known.Turn == 0 || maps.Equal(k.file.Stamps, view.Stamps))
	if !k.home.Stores() || len(view.Stamps) == 0 || known.Doubt != "" || isFileNeeded || isSame {
		return nil
	}
	next := record{view.Stamps, known}
	if err := k.home.Use(kept.Restore, func(path string) error { return recordFile.Write(path, next) }); err != nil {
		return err
	}
	k.file = next
	return nil
}

// noteFor returns the note that a peer is to get, unless it has had the same one.
func (k *Keeper) noteFor(peer uint8, n Note) (_ Note, isDue bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	last, isGreeted := k.sent[peer]
	k.sent[peer] = n
	n.IsHello = !isGreeted
	return n, !isGreeted || last.Heard != n.Heard || last.Restore.Turn != n.Restore.Turn || !slices.Equal(last.Restore.Volumes, n.Restore.Volumes)
}
