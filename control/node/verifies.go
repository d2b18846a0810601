package node

import (
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/ondisk/verifies"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file remembers the online verifies that were interrupted, for "health", and reports how the last verify has
// ended.

// unfinishedVerifies are the verifies of a resource that run, or were cut short.
type unfinishedVerifies struct {
	mu          sync.Mutex
	running     []verifies.Verify
	interrupted []verifies.Verify

	// fileMu is held while the file is read or written. Its file system may hang, so only goroutines that
	// nobody waits for take it.
	fileMu sync.Mutex
}

// loadVerifies reads the verifies that were running when the resource was last up, and counts them as interrupted.
func (r *resource) loadVerifies() {
	if !r.n.keepsVotes() {
		return
	}
	u := &r.verifies
	u.fileMu.Lock()
	go func() {
		defer u.fileMu.Unlock()
		var left []verifies.Verify
		err := r.home.Use(statefile.Verifies, func(file string) (err error) {
			left, err = verifies.Load(file)
			return err
		})
		if err != nil {
			r.log.Warn().Err(err).Msg("it is not known whether a verify was cut short")
		}
		u.mu.Lock()
		defer u.mu.Unlock()
		u.interrupted = append(u.interrupted, left...)
	}()
}

// noteVerify follows a change of a replication state. list has the other changes that were reported with it.
func (r *resource) noteVerify(t replication.Transition, list []replication.Transition) {
	from, to := state.Repl(t.From), state.Repl(t.To)
	isVerify := func(s state.Repl) bool { return s == state.VerifyS || s == state.VerifyT }
	if isVerify(from) == isVerify(to) {
		return
	}
	peer, ok := r.nodeOf(t.Conn)
	if !ok {
		return
	}
	this := verifies.Verify{Volume: uint32(t.Vol), Peer: uint32(peer), Begun: time.Now().Unix()}
	isThis := func(v verifies.Verify) bool { return v.Volume == this.Volume && v.Peer == this.Peer }
	isChangeOfDisk := func(other replication.Transition) bool {
		isOfVerify := other.Kind == replication.StDisk || other.Kind == replication.StPeerDisk && other.Conn == t.Conn
		return isOfVerify && other.Vol == t.Vol && other.Why == t.Why
	}
	u := &r.verifies
	u.mu.Lock()
	u.interrupted = slices.DeleteFunc(u.interrupted, isThis)
	if i := slices.IndexFunc(u.running, isThis); i >= 0 {
		this = u.running[i]
		u.running = slices.Delete(u.running, i, i+1)
	}
	switch {
	case isVerify(to):
		u.running = append(u.running, this)
	case to != state.Established || slices.ContainsFunc(list, isChangeOfDisk):
		u.interrupted = append(u.interrupted, this)
	}
	u.mu.Unlock()
	if r.n.keepsVotes() {
		go r.storeVerifies()
	}
}

func (r *resource) storeVerifies() {
	u := &r.verifies
	u.fileMu.Lock()
	defer u.fileMu.Unlock()
	u.mu.Lock()
	all := slices.Concat(u.running, u.interrupted)
	u.mu.Unlock()
	if err := r.home.Use(statefile.Verifies, func(file string) error { return verifies.Store(file, all) }); err != nil {
		r.log.Warn().Err(err).Msg("after a reboot it will not be known whether a verify was cut short")
	}
}

func (r *resource) addInterruptedVerifies(out *control.Resource) {
	u := &r.verifies
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, v := range u.interrupted {
		if c := out.Connection(v.Peer); c != nil && c.PeerDevice(v.Volume) != nil {
			c.PeerDevice(v.Volume).Facts.InterruptedVerifyBegun = uint64(v.Begun)
		}
	}
}

func addLastVerifies(out *control.Connection, c *replication.ConnStatus) {
	for i := range c.Devices {
		if p, last := out.PeerDevice(uint32(c.Devices[i].Vol)), c.Devices[i].LastVerify; p != nil {
			p.Facts.VerifyIsComplete, p.Facts.VerifyFound, p.Facts.VerifySkipped = last.IsThrough, last.Found, last.Skipped
		}
	}
}
