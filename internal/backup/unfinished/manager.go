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
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file is the daemon's Manager of a resource's restore record: a control.Restore that lists the volumes which a
// restore has begun to overwrite and has not finished. It is unrelated to the record of package replication. The
// managers of the nodes send each other the record in notes, and each stores it in a file. The record with the highest
// Version wins, and "turn" in a name means that number. A stamp (gossip.Stamps) identifies a disk, so that a stored
// record applies only to the disks for which it was written. The package comment has the rules.

// Resource is what a Manager needs from the daemon.
type Resource interface {
	View() View
	Send(ctx context.Context, node uint8, n Note) error
	// Withhold pauses the resyncs of these volumes, and resumes those of all others. If invalidates is set, the disks
	// of these volumes also become Inconsistent, provided that a peer has a good one.
	Withhold(ctx context.Context, volumes []int, invalidates bool)
}

// View is the state of a resource at one moment.
type View struct {
	Name      string
	IsPrimary bool
	Stamps    gossip.Stamps
	Peers     []Peer // Those that are connected.
}

// A Peer is a connected node.
type Peer struct {
	Node uint8
	Name string
	// Vouches is true if this node cannot go on with older data than the peer's. Only such a peer is believed when it
	// says that a restore has ended, because our own copy may otherwise still be half restored.
	Vouches       bool
	IsUnsupported bool // The peer accepts no notes, like kernel DRBD.
}

// Note is the message that a manager sends to a peer.
type Note struct {
	Restore control.Restore `json:"restore"`
	// Heard acknowledges the receiver's last note: it is that note's Version, and the sender has stored the merged
	// record.
	Heard   int64 `json:"heard,omitempty"`
	IsHello bool  `json:"is-hello,omitempty"` // The sender has just met the receiver, and asks for a note.
	// StoreError says why the sender has failed to store Restore. Heard is 0 then.
	StoreError string `json:"store-error,omitempty"`
}

const (
	// unknownTurn marks the record that stands in for an unreadable file. It is lower than any other turn.
	unknownTurn = -1
	// loadTimeout is how long Current waits for the file to be read, because its file system may hang.
	loadTimeout = 2 * time.Second
	// storeTimeout is how long a write of the record may take before it counts as failed.
	storeTimeout = 10 * time.Second
	// admission is how long a volume's NBD socket accepts clients despite an unfinished restore, so that a repeated
	// restore command can connect. The command ends that period itself, unless it dies.
	admission = 10 * time.Second
)

// Manager stores the record of one resource on one node, and exchanges it with the peers.
type Manager struct {
	*gossip.Manager[Note, *Note] // Remembers the last note sent to each peer.
	res                          Resource
	// The daemon has a folder for state files.
	stores   bool
	log      zerolog.Logger
	loadedBy time.Time // Current waits for the file until then.

	file record // What the file has. It belongs to load, and then to step.

	mu sync.Mutex // It is held only for moments, because an engine's thread takes it.
	// The record that counts now.
	known       control.Restore
	stamps      gossip.Stamps // The disks to which known belongs.
	shelved     *record       // A record for disks that are not attached. It counts again when one of them is.
	storedTurn  int64         // The Version that step last tried to store.
	storeError  error
	told        map[uint8]Note // The last note from each peer, in the present connection.
	admitsUntil time.Time
	// isLate means that this node has connected in the middle of a restore, so the command has not waited for it to
	// store the record.
	isLate bool
}

// NewManager returns a manager that does nothing until Run is called.
func NewManager(res Resource, home *statefile.Home, log zerolog.Logger) *Manager {
	k := &Manager{res: res, stores: home.Stores(), log: log, loadedBy: time.Now().Add(loadTimeout), told: map[uint8]Note{}}
	k.Manager = gossip.New[Note, *Note](gossip.Record[Note]{Name: "the record of a restore", Home: home, Row: statefile.Restore,
		Log: log, Lock: &k.mu, Send: res.Send, Load: k.load, Step: k.step})
	return k
}

// Regreet tells the manager that a connection has come or gone, so that notes may have been lost.
func (k *Manager) Regreet() {
	k.mu.Lock()
	clear(k.told)
	k.mu.Unlock()
	k.Manager.Regreet()
}

// Take takes a peer's note. It does not block.
func (k *Manager) Take(from uint8, n Note) {
	n.Restore.WhyUnknown = ""
	k.mu.Lock()
	_, hasTold := k.told[from]
	k.told[from] = n
	k.Heard(from, n.IsHello)
	if n.Restore.IsUnfinished() {
		k.known = newer(k.known, n.Restore)
		k.isLate = k.isLate || !hasTold
	}
	k.mu.Unlock()
	k.Wake()
}

// newer returns the record with the higher Version. Of two with the same Version it returns the one that lists more
// volumes as unfinished, which is the safer one.
func newer(a, b control.Restore) control.Restore {
	if cmp.Or(cmp.Compare(b.Version, a.Version), cmp.Compare(len(b.Volumes), len(a.Volumes)), cmp.Compare(b.Backup, a.Backup)) > 0 {
		return b
	}
	return a
}

// isSameVersion reports whether two records agree in all fields that newer compares.
func isSameVersion(a, b control.Restore) bool {
	return a.Version == b.Version && slices.Equal(a.Volumes, b.Volumes) && a.Backup == b.Backup
}

// Current returns the record that applies to these disks. A hung file system must not stop a volume, so after
// loadTimeout it answers without the file.
func (k *Manager) Current(stamps gossip.Stamps) control.Restore {
	select {
	case <-k.Loaded():
	case <-time.After(time.Until(k.loadedBy)):
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unshelve(stamps)
	return k.known
}

// unshelve applies the shelved record if it is for these disks. An unreadable file may be for any disk.
func (k *Manager) unshelve(stamps gossip.Stamps) {
	switch s := k.shelved; {
	case s == nil:
		return
	case s.Restore.WhyUnknown != "" && len(stamps) > 0:
		if k.known.Version == 0 {
			k.known = s.Restore
		}
	case s.Stamps.Overlap(stamps):
		k.known = newer(k.known, s.Restore)
	default:
		return
	}
	k.shelved, k.stamps = nil, stamps
}

// Facts returns the record, and how far it has spread.
func (k *Manager) Facts(view View) control.RestoreFacts {
	f := control.RestoreFacts{Restore: k.Current(view.Stamps), PeerErrors: map[string]string{}}
	k.mu.Lock()
	defer k.mu.Unlock()
	f.IsStored = k.storedTurn == f.Version
	if f.IsStored && k.storeError != nil {
		f.IsStored, f.StoreError = false, fmt.Sprintf("%.400v", k.storeError)
	}
	for _, p := range view.Peers {
		n := k.told[p.Node]
		if p.IsUnsupported {
			f.Silent = append(f.Silent, p.Name)
		} else if n.Heard < f.Version {
			f.Awaited = append(f.Awaited, p.Name)
		}
		if n.StoreError != "" && n.Restore.Version >= f.Version {
			f.PeerErrors[p.Name] = fmt.Sprintf("%.60s", n.StoreError)
		}
	}
	return f
}

// Set replaces the record with next, and gives it a new Version. next.Version has to be that of the current record, so
// that a concurrent change is detected.
func (k *Manager) Set(view View, next control.Restore) error {
	k.Current(view.Stamps)
	defer k.Wake()
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case !view.IsPrimary && !next.IsUnfinished():
		return fmt.Errorf("this node is not the Primary of %s. Run the command there, or run 'urbdadm primary %[1]s' first", view.Name)
	case next.Version != k.known.Version:
		return fmt.Errorf("another restore of %s has begun or ended meanwhile. 'urbdadm health %[1]s' tells of it", view.Name)
	}
	// The clock orders the restores of nodes that have not heard of each other's.
	next.Version, next.WhyUnknown = max(next.Version+1, time.Now().Unix()), ""
	k.known, k.stamps = next, view.Stamps
	return nil
}

// Admit begins or ends the period in which the restore command may connect to the volumes. See admission.
func (k *Manager) Admit(admits bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.admitsUntil = (time.Time{})
	if admits {
		k.admitsUntil = time.Now().Add(admission)
	}
}

// IsAdmitting reports whether the command that restores is about to connect.
func (k *Manager) IsAdmitting() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Now().Before(k.admitsUntil)
}

func (k *Manager) load(read func(into any) error) {
	err := read(&k.file)
	if stored.IsRefused(err) {
		k.file = record{Restore: control.Restore{Version: unknownTurn, WhyUnknown: fmt.Sprintf("it is not known whether a restore is unfinished, because %.400v", err)}}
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

// step merges the peers' notes, stores the result, and only then acknowledges the notes.
func (k *Manager) step(ctx context.Context) {
	select {
	case <-k.Loaded():
	default:
		return // Another step follows when the file has been read.
	}
	k.mu.Lock()
	// The notes are copied before the view is taken, so that Peer.Vouches is never older than the note that it lets in.
	told := maps.Clone(k.told)
	k.mu.Unlock()
	view := k.res.View()
	known := k.merge(view, told)
	err := k.store(ctx, view, known)
	if ctx.Err() != nil {
		return
	}
	k.mu.Lock()
	k.storedTurn, k.storeError = known.Version, err
	k.mu.Unlock()
	k.withhold(ctx, view, known, err == nil)
	for _, p := range view.Peers {
		answer := Note{Restore: known}
		if err == nil {
			answer.Heard = told[p.Node].Restore.Version
		} else {
			answer.StoreError = briefly(err)
		}
		k.Tell(ctx, p.Node, answer.unlessSent)
	}
}

// withhold keeps a disk that may be half restored from counting as good while its record is not stored, because a crash
// would lose that knowledge. This is the rule "no record, no good data".
func (k *Manager) withhold(ctx context.Context, view View, known control.Restore, isStored bool) {
	isNoted := func(volume int) bool {
		return isStored || k.file.Stamps.Overlap(view.Stamps) && k.file.Restore.Has(volume)
	}
	k.mu.Lock()
	isLate := k.isLate
	k.mu.Unlock()
	k.res.Withhold(ctx, slices.DeleteFunc(slices.Clone(known.Volumes), isNoted), isLate && !view.IsPrimary)
}

// briefly returns the cause of a failed write, without the path, because a note has a size limit.
func briefly(err error) string {
	errno, isErrno := errors.AsType[syscall.Errno](err)
	if !isErrno {
		return "its log has the cause"
	}
	return errno.Error()
}

// merge combines the file and the peers' notes into the record that counts. A Secondary that has neither the record's
// disks nor a peer shelves the record. A peer's note of an unfinished restore is always accepted, and a note of its end
// only from a peer that vouches.
func (k *Manager) merge(view View, told map[uint8]Note) control.Restore {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.unshelve(view.Stamps)
	if len(view.Peers) == 0 && !view.IsPrimary && !k.stamps.Overlap(view.Stamps) {
		if len(k.stamps) > 0 && k.known.Version != 0 {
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
	k.isLate = k.isLate && k.known.IsUnfinished()
	return k.known
}

func (k *Manager) store(ctx context.Context, view View, known control.Restore) error {
	k.mu.Lock()
	isFileNeeded := k.shelved != nil && known.Version == 0 // Its disks may yet be attached.
	k.mu.Unlock()
	isSame := isSameVersion(k.file.Restore, known) && (known.Version == 0 || maps.Equal(k.file.Stamps, view.Stamps))
	if !k.stores || len(view.Stamps) == 0 || known.WhyUnknown != "" || isFileNeeded || isSame {
		return nil
	}
	next := record{view.Stamps, known}
	for outcome := k.Store(next, true); ; {
		select {
		case err := <-outcome:
			if err == nil {
				k.file = next
			}
			return err
		case <-time.After(storeTimeout):
			k.withhold(ctx, view, known, false)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// unlessSent returns the note, unless the last one that a peer was sent says the same.
func (n Note) unlessSent(sent **Note, isHello bool) []Note {
	last := *sent
	*sent, n.IsHello = &n, isHello
	if last != nil && last.Heard == n.Heard && last.StoreError == n.StoreError && isSameVersion(last.Restore, n.Restore) {
		return nil
	}
	return []Note{n}
}
