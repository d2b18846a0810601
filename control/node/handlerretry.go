package node

import (
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/pause"
)

// If a before-resync handler could not be run, it has not agreed, so its connection becomes StandAlone. But it has not
// refused either, and the obstacle may pass. So the daemon connects again, unless an administrator has disconnected.

var handlerBackoff = pause.Backoff{First: 5 * time.Second, Max: 5 * time.Minute}

// handlerRetry is what a resource remembers of the handlers that could not be run for a peer.
type handlerRetry struct {
	failures int         // How many handlers in a row could not be run.
	due      *time.Timer // The timer of the planned retry. It is nil if none is planned, as after each connect.
}

// noteResyncHandler plans a retry of the connection if a handler before a resync was not run.
func (r *resource) noteResyncHandler(c *connection, notRun bool) {
	r.mu.Lock()
	x := &r.handlerRetries[c.peer]
	if x.due != nil { // The handler of another volume has ended the connection already.
		r.mu.Unlock()
		return
	}
	if !notRun {
		x.failures = 0
		r.mu.Unlock()
		return
	}
	due := time.NewTimer(handlerBackoff.Delay(x.failures))
	x.failures++
	x.due = due
	r.mu.Unlock()
	r.spawn(func() { r.retryAfterHandler(c, due) })
}

func (r *resource) retryAfterHandler(c *connection, due *time.Timer) {
	select {
	case <-r.lifetime.Done():
		return
	case <-due.C:
	}
	if r.lockAdmin(r.lifetime) != nil {
		return
	}
	defer r.unlockAdmin()
	r.mu.Lock()
	x := &r.handlerRetries[c.peer]
	isDue := x.due == due
	if isDue {
		x.due = nil
	}
	r.mu.Unlock()
	if isDue && r.connectionTo(c.peer) == c && c.wanted && r.standsAlone(uint8(c.peer)) {
		r.log.Info().EmbedObject(r.peerFields(c.peer)).Msg("a handler before the resync could not be run: the peer is tried again")
		r.connect(r.lifetime, c, genl.ConnectParms{})
	}
}
