package tcp

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/transport/route"
)

// DRBD tries one path after the other, each for as long as connect-int. Here a path has
// only a head start on the next, so a dead one costs a fraction of ping-timeout.

// errOvertaken is why we gave up connecting: the peer has reached us.
var errOvertaken = errors.New("the peer connected first")

// headStart is how long a path is tried alone.
func (a *attempt) headStart() time.Duration {
	if a.begun() { // The first path has just worked, and another one would cost the stream that we have.
		return a.p.PingTimeo
	}
	return a.p.PingTimeo / time.Duration(4*len(a.p.Paths))
}

// reach connects over the first of some paths that answers. Its error is that of the last path to fail. A connection
// that comes in meanwhile is kept as a.early, and soon ends the dialing.
func (a *attempt) reach(ctx context.Context, paths []route.Path) (socket, error) {
	ctx, cancel := context.WithCancel(ctx)
	type outcome struct {
		socket
		err error
	}
	outcomes := make(chan outcome)
	running := 0
	dial := func(path route.Path) {
		c, err := a.p.dial(ctx, path)
		outcomes <- outcome{socket{c, path}, err}
	}
	defer func() {
		cancel()
		for ; running > 0; running-- {
			late := <-outcomes
			drop(&late.conn)
		}
	}()
	next, incoming := time.After(0), a.w.conns
	var overtaken <-chan time.Time
	for {
		select {
		case <-next:
			if len(paths) > 0 {
				go dial(paths[0])
				paths, running, next = paths[1:], running+1, time.After(a.headStart())
			}
		case o := <-outcomes:
			running--
			if o.err == nil || running+len(paths) == 0 {
				return o.socket, o.err
			}
			next = time.After(0)
		case a.early = <-incoming:
			incoming, overtaken = nil, time.After(a.headStart())
		case <-overtaken:
			return socket{}, errOvertaken
		}
	}
}

// dialsFromAnywhere reports whether err says that this machine has lost the only address that it is configured with, and
// the peer would take a call from another one.
func (p *Params) dialsFromAnywhere(err error) bool {
	return p.roams() && len(p.Paths) == 1 && errors.Is(err, syscall.EADDRNOTAVAIL)
}

// dial is one connect, from the configured address if the machine has it.
func (p *Params) dial(ctx context.Context, path route.Path) (*net.TCPConn, error) {
	c, err := p.dialFrom(ctx, path, path.Local.Addr())
	if p.dialsFromAnywhere(err) {
		if c, failed := p.dialFrom(ctx, path, netip.Addr{}); failed == nil {
			return c, nil
		}
	}
	return c, err
}

// dialFrom is one connect. The kernel chooses our address if local is zero.
func (p *Params) dialFrom(ctx context.Context, path route.Path, local netip.Addr) (*net.TCPConn, error) {
	leave, err := path.Enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	d := net.Dialer{
		Timeout:   p.ConnectInt,
		LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(local, 0)),
		KeepAlive: -1,
		Control: func(network, address string, c syscall.RawConn) error {
			leave() // The socket is made, and the wait for the peer needs no thread of its own.
			return p.beforeConnect(network, address, c)
		},
	}
	d.SetMultipathTCP(false)
	c, err := d.DialContext(ctx, network(path.Remote), path.Remote.String())
	if err != nil {
		return nil, err
	}
	return c.(*net.TCPConn), nil
}

// moveTo makes a path that of the attempt. It reports whether a socket had to be dropped for that, because both streams
// go over one path.
func (a *attempt) moveTo(path route.Path) (crossed bool) {
	if crossed = a.begun() && path != a.path; crossed {
		a.p.Log.Info().Stringer("from", a.path.Remote).Stringer("to", path.Remote).Msg("the streams came over different paths: going on with the later")
		a.close()
		a.dialed = false
	}
	a.path = path
	return crossed
}

// startingAt returns the paths in their cyclic order, from the i-th on.
func startingAt(paths []route.Path, i int) []route.Path {
	return slices.Concat(paths[i:], paths[:i])
}
