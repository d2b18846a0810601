package tcp

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"sync"

	"github.com/urbd/urbd/transport/ktls"
)

// secure has both streams encrypted, before anything but their first packets is sent.
// Certificates are read each time: they may have been renewed.
func (a *attempt) secure(ctx context.Context) error {
	o := a.p.TLS
	credentials, err := ktls.Load(o.Keys, o.Files...)
	if err != nil {
		return fmt.Errorf("TLS: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var both sync.WaitGroup
	streams, accepted := []*net.TCPConn{a.data, a.control}, []bool{!a.dialed, a.resolve}
	shown := make([][]*x509.Certificate, len(streams))
	ends := []*ktls.Ends{&a.dataEnds, &a.controlEnds}
	for i, c := range streams {
		both.Go(func() { // side by side: the peer may take them in any order
			err := within(ctx, c, max(o.Timeout, a.p.firstTimeout()), func() (err error) {
				shown[i], *ends[i], err = credentials.Secure(c, o.Peer, accepted[i])
				return err
			})
			if err != nil {
				cancel(err)
			}
		})
	}
	both.Wait()
	if err := context.Cause(ctx); err != nil {
		return fail(ErrTLSHandshake, "TLS handshake with %s: %w", o.Peer, err)
	}
	if o.OnHandshake != nil {
		byRole := map[bool][]*x509.Certificate{accepted[0]: shown[0], accepted[1]: shown[1]}
		o.OnHandshake(credentials.InfoOf(byRole[false], byRole[true]))
	}
	return nil
}
