package tcp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/urbd/urbd/transport/ktls"
)

// This file encrypts a connection for which there are no certificates. The nodes begin as DRBD does, so that a kernel
// notices nothing. If both greetings have wire.Encrypts, a TLS handshake follows on the data stream, in which
// Params.Secret authenticates the peer. The nodes then greet each other again, because anybody could have changed the
// first greetings.
//
// That handshake yields the secret of the connection. It authenticates every other socket: the control stream, further
// paths, and the sockets of a renewal. So nobody can join sockets of different connections.

// Encryption says how a connection is encrypted without certificates.
type Encryption struct {
	// Demanded turns away a peer that does not encrypt. Otherwise the connection to such a peer is in clear.
	Demanded bool
	// Joins is Result.Secret of the connection for which the sockets are meant. It is nil for a new connection.
	Joins []byte
}

var errOtherSecret = refuse(ErrAuthentication, "Authentication of peer failed: its answer does not fit the shared-secret that we have")

// kernelTLS knows whether the kernel can carry an encrypted stream.
type kernelTLS struct {
	asked    sync.Once
	isUsable atomic.Bool
}

func (k *kernelTLS) usable() bool {
	k.asked.Do(func() { k.isUsable.Store(ktls.Available() == nil) })
	return k.isUsable.Load()
}

// encrypt does the handshakes of both sockets.
func (a *attempt) encrypt(ctx context.Context) (err error) {
	e := a.p.Encryption
	secret := e.Joins
	if secret == nil {
		secret = []byte(a.p.Secret)
	}
	data, err := a.derive(ctx, a.data, secret, "data")
	if err != nil {
		return err
	}
	switch {
	case data.PeerKnows(secret):
		if e.Joins == nil && a.p.Secret != "" {
			a.p.Log.Info().Msg("Peer authenticated using the shared-secret")
		}
	case e.Joins != nil:
		return errors.New("the peer's sockets belong to another connection")
	case a.p.Secret == "":
		a.lacksSecret = true // Whether that matters is for the peer to say.
	case !a.p.AnySecret:
		return errOtherSecret
	}
	a.secret = data.Secret()
	control, err := a.derive(ctx, a.control, a.secret, "control")
	if err != nil {
		return err
	}
	if !control.PeerKnows(a.secret) {
		return errors.New("the peer's control stream belongs to another connection")
	}
	a.dataEnds, a.controlEnds = data.Ends(), control.Ends()
	// A path that leaves a connection is shut down behind its last chunk, of which the kernel's TLS may drop the end.
	if a.chunked || !a.kernel.usable() {
		a.ownTLS[0], a.ownTLS[1] = data.UserTLS(), control.UserTLS()
		return nil
	}
	if err := errors.Join(data.Install(a.data), control.Install(a.control)); err != nil {
		a.kernel.isUsable.Store(false)
		return fmt.Errorf("the kernel cannot encrypt, so the daemon will: %w", err)
	}
	return nil
}

func (a *attempt) derive(ctx context.Context, c *net.TCPConn, secret []byte, purpose string) (d *ktls.Derived, err error) {
	err = within(ctx, c, a.p.firstTimeout()+a.p.SockCheckTimeo, func() error { // The peer may still be checking its sockets.
		if a.peerIsUnverified {
			d, err = ktls.DeriveAfterProof(c, secret, purpose)
		} else {
			d, err = ktls.Derive(c, secret, purpose, !a.dialed || a.isUnverified)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("agree on keys for the %s stream: %w", purpose, err)
	}
	return d, nil
}
