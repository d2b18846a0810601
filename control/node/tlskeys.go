package node

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/transport"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/tcp"
)

// This file renews the keys of encrypted connections before they have protected too much data; see transport.Renewal.

// keyBytes returns how many bytes one key protects before it is replaced. RFC 8446 allows about 360 GiB,
// and the difference is a reserve for the time that a renewal may take. URBD_TLS_KEY_MIB lowers the
// amount, and has to be set on both nodes.
func keyBytes() uint64 {
	const usual = 128 << 10 // MiB
	if mib, err := strconv.ParseUint(os.Getenv("URBD_TLS_KEY_MIB"), 10, 64); err == nil && mib > 0 {
		return min(mib, usual) << 20
	}
	return usual << 20
}

// renewalTimeout is how long a renewal may fail before an administrator is warned.
const renewalTimeout = time.Minute

// keyRenewer renews the keys of one connection, for as long as the connection is up.
type keyRenewer struct {
	r            *resource
	engine       *engine.Engine
	peer         uint8
	path         route.Path
	renewal      *transport.Renewal
	secret       []byte        // tcp.Result.Secret of the connection. It is nil with certificates.
	peerCanRenew bool          // The peer takes part in renewals.
	done         chan struct{} // It is closed when run has returned.
}

// newKeyRenewer takes over the sockets of a new connection. If the peer cannot renew keys, the renewer can only warn,
// and it does so after twice the usual amount of data.
func (r *resource) newKeyRenewer(peer uint8, path route.Path, s *tcp.Result) *keyRenewer {
	limit := keyBytes()
	if !s.Renewable {
		limit *= 2
	}
	return &keyRenewer{r: r, engine: r.currentEngine(), peer: peer, path: path, secret: s.Secret, peerCanRenew: s.Renewable,
		renewal: transport.NewRenewal(s.Data, s.Control, s.Ciphers, limit), done: make(chan struct{})}
}

// awaitKeyRenewer waits until the keyRenewer of the previous connection to a peer has ended. If that one were still
// dialing, it would take the sockets that are meant for the next connection.
func (r *resource) awaitKeyRenewer(peer uint8) {
	r.mu.Lock()
	var keys *keyRenewer
	if d := r.dialings[peer]; d != nil {
		keys = d.keys
	}
	r.mu.Unlock()
	if keys != nil {
		<-keys.done
	}
}

func (k *keyRenewer) run() {
	defer close(k.done)
	defer k.warn("")
	ctx, cancel := context.WithCancel(k.r.lifetime)
	defer cancel()
	go func() {
		<-k.renewal.Ended() // This happens with the end of the engine at the latest.
		cancel()
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.renewal.Due():
		}
		if k.peerCanRenew {
			k.renew(ctx)
			continue
		}
		// The daemon does not reconnect by itself: that could cost quorum, have the peer fenced, or leave
		// a Primary without data.
		k.warn("The peer cannot renew keys within a connection, and this one nears the amount of data that one key should protect. " +
			"Disconnect and connect at a time when the resource can do without it for a moment")
	}
}

// renew connects new sockets and gives them to the link. It tries until it succeeds or ctx ends;
// the connection goes on with its old keys meanwhile.
func (k *keyRenewer) renew(ctx context.Context) {
	for ctx.Err() == nil {
		k.r.mu.Lock()
		p := k.r.planFor(k.peer) // The options may have changed.
		k.r.mu.Unlock()
		p.paths = slices.DeleteFunc(p.paths, func(o route.Path) bool { return o.Local != k.path.Local || o.Remote != k.path.Remote })
		if len(p.paths) == 0 || p.net.TLS != (k.secret == nil) { // The connection is ending.
			<-ctx.Done()
			return
		}
		params := k.r.dialParams(ctx, k.peer, p)
		if k.secret != nil { // It stays encrypted, whatever the options say of the next connection.
			params.Encryption = &tcp.Encryption{Joins: k.secret}
		}
		why := "the peer did not connect"
		params.Renewal, params.Trouble = true, func(err error) { why = err.Error() }
		try, cancel := context.WithTimeout(ctx, renewalTimeout)
		sockets, err := k.r.n.connector.Dial(try, params)
		if err == nil {
			cancel()
			k.engine.Post(k.renewal.Offer(sockets.Data, sockets.Control, sockets.Ciphers))
			k.warn("")
			k.r.log.Info().EmbedObject(k.r.peerFields(uint32(k.peer))).Msg("TLS: the connection goes on with new keys")
			return
		}
		<-try.Done()
		cancel()
		if ctx.Err() == nil {
			k.warn(fmt.Sprintf("New keys are due and could not be agreed on; the connection goes on with the old ones: %s", why))
		}
	}
}

// warn sets the warning about the connection's keys that status and the log show. An empty text clears it.
func (k *keyRenewer) warn(text string) {
	k.r.mu.Lock()
	k.r.tls[k.peer].keyWarning = text
	k.r.mu.Unlock()
	k.r.n.publisher.changed(k.r.name())
}
