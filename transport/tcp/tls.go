package tcp

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/urbd/urbd/internal/ktls"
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
	for c, accepted := range map[*net.TCPConn]bool{a.data: !a.dialed, a.control: a.resolve} {
		both.Go(func() { // side by side: the peer may take them in any order
			if err := within(ctx, c, max(o.Timeout, a.p.firstTimeout()), func() error { return credentials.Secure(c, o.Peer, accepted) }); err != nil {
				cancel(err)
			}
		})
	}
	both.Wait()
	if err := context.Cause(ctx); err != nil {
		return fmt.Errorf("TLS handshake with %s: %w", o.Peer, err)
	}
	return nil
}
