package tcp

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
)

// This file makes the two TCP connections to a peer, one for the data stream and one for the control stream. Both nodes
// listen and dial at the same time. The node that has dialed a socket says in its first packet which stream it is for.
// An attempt has a slot for each stream, and tries until both hold a live socket. Connections cross when both nodes
// dial for the same slot at once. One node then waits, and the other dials again, as in DRBD 8.4's conn_connect.
// handshake.go goes on from there.

// retryAfter is what DRBD waits after a failed attempt.
const retryAfter = time.Second

// Connector makes connections. Its listeners are shared by all that dial from
// the same local address. The zero Connector is ready.
type Connector struct {
	listeners  listeners
	challenges challenges
	kernel     kernelTLS
}

// Dial connects to a peer, which does the same, until both streams are up and the handshake is done. It retries after
// every failure. It returns the error of ctx when that ends, and a *Refused if the two nodes do not fit together.
func (c *Connector) Dial(ctx context.Context, p Params) (*Result, error) {
	p = p.withDefaults()
	if err := p.check(); err != nil {
		return nil, err
	}
	last := ""
	for {
		res, err := c.once(ctx, &p)
		refused, isRefused := errors.AsType[*Refused](err)
		switch {
		case err == nil:
			return res, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err == errMisread:
			continue
		case isRefused && !p.Renewal:
			p.Log.Error().EmbedObject(logbook.Shown).Str("why", refused.Why).Msg("Discarding network configuration.")
			return nil, refused
		}
		level := zerolog.WarnLevel
		if err.Error() == last {
			level = zerolog.DebugLevel // said already
		}
		last = err.Error()
		p.trouble(err)
		p.Log.WithLevel(level).EmbedObject(logbook.Shown).Err(err).Msg("connection attempt failed, trying again")
		wait := min(retryAfter, p.ConnectInt)
		if err == ErrRemoved { // That may go on for months.
			wait = p.ConnectInt
		}
		_ = pause.For(ctx, wait)
	}
}

func (p *Params) trouble(err error) {
	if p.Trouble != nil {
		p.Trouble(err)
	}
}

// Retry makes all Dials from a local address connect now, and not at the end of connect-int.
func (c *Connector) Retry(local netip.Addr) { c.listeners.retry(route.Plain(local)) }

// once is one attempt. Mirrors conn_connect.
func (c *Connector) once(ctx context.Context, p *Params) (*Result, error) {
	a, res, err := c.meet(ctx, p)
	defer a.close()
	if err != nil {
		return nil, err
	}
	if err := a.handOver(res); err != nil {
		return nil, err
	}
	if a.chunked {
		if err := c.bundle(a, res); err != nil {
			return nil, err
		}
	} else if p.Balance != nil {
		p.Log.Warn().Msg("one path at a time: load-balance-paths needs the same on the peer, no 'tls yes', and no other peer at the same address")
	}
	if len(p.Paths) > 1 {
		p.Log.Info().Stringer("local", a.path.Local).Stringer("peer", a.path.Remote).Msg("path established")
	}
	if p.Took != nil {
		p.Took(a.path)
	}
	return res, nil
}

// meet returns the attempt that has completed the handshake: our own, or else that of a peer which has called from an
// unknown address (caller.go). With an error it returns our own attempt, which is yet to be closed.
func (c *Connector) meet(ctx context.Context, p *Params) (*attempt, *Result, error) {
	var callers *calls
	if p.roams() {
		callers = &calls{connector: c}
		callers.ctx, callers.cancel = context.WithCancel(ctx)
		ctx = callers.ctx
	}
	a := &attempt{p: p, path: p.Paths[0], w: c.listeners.join(p, callers), challenges: &c.challenges, kernel: &c.kernel, chunked: p.balances()}
	res, err := a.run(ctx)
	if callers == nil {
		return a, res, err
	}
	proved, theirs := callers.end()
	switch {
	case proved != nil && err != nil:
		a.close()
		return proved, theirs, nil
	case proved != nil:
		proved.close()
	}
	return a, res, err
}

// run makes the sockets and does the handshake.
func (a *attempt) run(ctx context.Context) (*Result, error) {
	if err := a.sockets(ctx); err != nil {
		return nil, err
	}
	res, err := a.handshake(ctx)
	if p := a.p; err != nil && err != errMisread {
		// Another program may answer on that path, and must not keep us from the other paths.
		p.Paths = startingAt(p.Paths, slices.Index(p.Paths, a.path)+1)
	}
	return res, err
}

// attempt is the state of one attempt to connect the two sockets.
type attempt struct {
	p *Params
	w *waiter

	challenges *challenges // The open authentication challenges of all connections of this node.

	data, control   *net.TCPConn // The two slots. Each is nil until its socket is connected.
	path            route.Path   // The path that both sockets use.
	early           socket       // A socket that came in while we were dialing.
	isOnOtherPath   bool         // The last socket that came in has used another path than ours.
	hasWarnedOfPath bool         // The log has a warning that a path is unusable.
	resolve         bool         // We have accepted the control socket, and so have RESOLVE_CONFLICTS.
	dialed          bool         // We have dialed the data socket.
	crossings       int          // How often connections have crossed in this attempt.
	hurry           bool         // Connector.Retry has ended the last try early.
	peerHasSpoken   bool         // The peer has begun the handshake.

	kernel      *kernelTLS
	secret      []byte       // The connection's own secret, once it is encrypted without certificates.
	ownTLS      usertls.Pair // The ciphers, if the Link and not the kernel is to encrypt the sockets.
	lacksSecret bool         // the peer has a shared-secret, and we have none

	key ed25519.PrivateKey // what Params.Key has returned for this handshake

	dataEnds, controlEnds ktls.Ends // The channel bindings of the two TLS handshakes, with certificates or without.

	peerIsUnverified bool // the peer has called from an address that no path names
	isUnverified     bool // The peer says that we have called from such an address.

	chunked bool // The streams are sent in chunks, for load-balance-paths (balance.go).
	joins   bool // The sockets are a further path of a connection that is up.
	chunks  chunks
}

// begun reports whether at least one of the two sockets is connected.
func (a *attempt) begun() bool { return a.data != nil || a.control != nil }

func (a *attempt) close() {
	drop(&a.data)
	drop(&a.control)
}

// drop closes and empties a slot.
func drop(slot **net.TCPConn) {
	if *slot != nil {
		_ = (*slot).Close() // what was sent on it does not matter
		*slot = nil
	}
}

// sockets calls establish, and then stops accepting.
func (a *attempt) sockets(ctx context.Context) error {
	defer drop(&a.early.conn)
	defer a.w.leave()
	return a.establish(ctx)
}

// establish fills both slots.
func (a *attempt) establish(ctx context.Context) error {
	for ctx.Err() == nil {
		turn, end := a.w.turn(ctx)
		paths, err := a.usable()
		done := err != nil || a.try(ctx, turn, paths)
		a.hurry = turn.Err() != nil
		end()
		if done {
			return err
		}
	}
	return ctx.Err()
}

// usable returns the paths to try, in order. The error is that there is none.
func (a *attempt) usable() ([]route.Path, error) {
	paths, err := a.w.listen()
	if a.p.dialsFromAnywhere(err) {
		return a.p.Paths, nil
	}
	if len(paths) == 0 {
		return nil, err
	}
	if err != nil && !a.hasWarnedOfPath {
		a.hasWarnedOfPath = true
		a.p.Log.Warn().Err(err).Msg("a path is of no use for now: going on with the others")
	}
	if a.begun() {
		paths = startingAt(paths, slices.Index(paths, a.path))
	}
	return paths, nil
}

// try connects once and then waits for the peer, until turn ends.
func (a *attempt) try(ctx, turn context.Context, paths []route.Path) bool {
	if !a.awaitsCall() {
		a.connect(turn, paths)
	}
	if a.established(ctx) {
		return true
	}
	if a.begun() {
		turn = ctx // The peer is there, so Retry must not start another connect, which would cross the peer's.
	}
	for a.accept(ctx, turn) {
	}
	return a.established(ctx)
}

// connect tries one outgoing connection and puts it where one is missing.
func (a *attempt) connect(ctx context.Context, paths []route.Path) {
	s, err := a.reach(ctx, paths)
	if err != nil {
		if ctx.Err() == nil && err != errOvertaken {
			a.p.trouble(err)
		}
		a.p.Log.Debug().Err(err).Msg("peer not (yet) available")
		return
	}
	a.moveTo(s.path)
	slot, first := &a.data, wire.PInitialData
	if a.data != nil {
		slot, first = &a.control, wire.PInitialMeta
		a.resolve = false
	}
	if err := a.sendFirst(ctx, s.conn, first); err != nil {
		_ = s.conn.Close()
		return
	}
	*slot = s.conn
	a.dialed = a.dialed || slot == &a.data
}

// established reports whether both sockets are connected, and still are a while later, because the peer may have
// replaced a socket that crossed another. Mirrors connection_established, which always waits.
//
// The wait is left out in two cases. If we have dialed one socket and then accepted the other without a crossing, the
// peer has dialed after it accepted ours, and keeps both. And a peer that begins the handshake has checked its sockets
// already.
func (a *attempt) established(ctx context.Context) bool {
	if a.data == nil || a.control == nil {
		return false
	}
	a.peerHasSpoken = false
	if sure := a.dialed && a.resolve && a.crossings == 0; !sure {
		a.peerHasSpoken = peek(ctx, a.data, make([]byte, 1), a.p.SockCheckTimeo) > 0
	}
	return a.check() && ctx.Err() == nil
}

// check empties slots whose socket is dead and tells whether both are filled.
func (a *attempt) check() bool {
	for _, slot := range []**net.TCPConn{&a.data, &a.control} {
		if *slot != nil && !alive(*slot) {
			drop(slot)
		}
	}
	return a.data != nil && a.control != nil
}

// crossedWait is how long to wait for a peer whose connection has crossed ours. That peer is up, and connects again at
// once if its coin toss says so. Otherwise it waits for us for as long as connect-int. The same wait follows Retry,
// because the kernel announces an address before it has routes for it.
const crossedWait = 2 * time.Second

// accept waits for one incoming connection, and tells whether to wait for another at once.
func (a *attempt) accept(ctx, turn context.Context) (again bool) {
	s := a.early
	a.early = (socket{})
	if s.conn == nil {
		select {
		case s = <-a.w.conns:
		case <-time.After(a.acceptTimeout()):
			return false
		case <-turn.Done():
			return false
		}
	}
	return a.sort(ctx, s) && a.yields() && ctx.Err() == nil
}

// acceptTimeout is how long accept waits. As a rule that is connect-int, with a jitter of a seventh.
func (a *attempt) acceptTimeout() time.Duration {
	d := a.p.ConnectInt
	switch {
	case a.crossings == 0 && a.namesItself() && a.begun(): // The peer may be unable to dial us, so we may have to dial the other stream too.
		d = min(d, a.p.SockCheckTimeo)
	case a.crossings > 0 || a.hurry:
		d = min(d, crossedWait)
	}
	if a.p.coin() {
		return d + d/7
	}
	return d - d/7
}

// addressesDecide is the number of crossings of an attempt for which the addresses decide which node waits.
const addressesDecide = 3

// yields reports whether this node waits for the peer after their connections have crossed.
//
// DRBD tosses a coin on each side, so nodes that come up together may cross again and again, or both wait for as long
// as connect-int. Two urbd nodes compare their addresses instead, and a kernel's coin sooner or later gives the other
// answer. Through a proxy or address translation both nodes may come to the same answer, so after some crossings a coin
// decides here too.
func (a *attempt) yields() bool {
	a.crossings++
	switch {
	case a.crossings > addressesDecide:
		return a.p.coin()
	case a.isOnOtherPath: // The two nodes would compare the addresses of different paths.
		return a.p.NodeID > a.p.PeerNodeID
	}
	return a.path.Local.Compare(a.path.Remote) > 0
}

// sort puts an accepted connection into the slot that its first packet names. It reports whether the connection has
// crossed another one, or is of no use. One node then goes on waiting, and the other dials again.
func (a *attempt) sort(ctx context.Context, s socket) (crossed bool) {
	code, err := a.receiveFirst(ctx, s.conn)
	a.check()
	if err == nil && a.chunked && a.begun() && !s.path.Alike(a.path) {
		if !a.prefers(s.path) {
			_ = s.conn.Close() // that path joins later
			return false
		}
		a.moveTo(s.path)
	}
	switch {
	case err == nil && code == wire.PInitialData:
		a.dialed = false
		return a.take(&a.data, s, "initial packet S crossed")
	case err == nil && code == wire.PInitialMeta:
		a.resolve = true
		return a.take(&a.control, s, "initial packet M crossed")
	case err == nil:
		err = fmt.Errorf("peer begins with %v", code)
	}
	a.p.Log.Warn().Err(err).Msg("Error receiving initial packet")
	_ = s.conn.Close()
	return true
}

// take puts s into slot, in place of what is there.
func (a *attempt) take(slot **net.TCPConn, s socket, crossed string) bool {
	a.isOnOtherPath = !s.path.Alike(a.path) && a.moveTo(s.path)
	was := *slot != nil
	if was {
		a.p.Log.Warn().Msg(crossed)
	}
	drop(slot)
	*slot = s.conn
	return was || a.isOnOtherPath
}

// sendFirst sends one of the two packets that say what a socket is for.
func (a *attempt) sendFirst(ctx context.Context, c *net.TCPConn, code wire.Code) error {
	p := wire.Packet{Code: code}
	b := p.Append(nil, wire.Level{})
	if a.namesItself() {
		nameSender(b, a.p.NodeID)
	}
	if a.chunked {
		b = append(firstChunk.Append(nil), b...)
	}
	return within(ctx, c, a.p.firstTimeout(), func() error {
		_, err := c.Write(b)
		return err
	})
}

// receiveFirst reads exactly one header. Mirrors receive_first_packet.
func (a *attempt) receiveFirst(ctx context.Context, c *net.TCPConn) (wire.Code, error) {
	var b [wire.FirstHeaderLen]byte
	chunked := false
	err := within(ctx, c, a.p.firstTimeout(), func() error {
		_, err := io.ReadFull(c, b[:])
		if chunked = err == nil && lanes.Decode(b[:]) == firstChunk; chunked {
			_, err = io.ReadFull(c, b[:])
		}
		return err
	})
	if err != nil {
		return wire.CodeNone, err
	}
	h, err := wire.DecodeHeader(b[:], wire.Level{}, wire.Data)
	if err == nil {
		err = a.follow(chunked)
	}
	return h.Code, err
}

// handOver takes the sockets out of Go's poller.
func (a *attempt) handOver(res *Result) (err error) {
	if err := a.data.SetKeepAliveConfig(keepAlive); err != nil {
		return fmt.Errorf("keepalive of the data stream: %w", err)
	}
	if a.chunked {
		if err := a.readyLane(); err != nil {
			return err
		}
	}
	data, control := a.data, a.control
	a.data, a.control = nil, nil
	if res.Data, err = detach(data, prioInteractiveBulk); err != nil {
		_ = control.Close()
		return err
	}
	if res.Control, err = detach(control, prioInteractive); err != nil {
		_ = unix.Close(res.Data)
		return err
	}
	res.Ciphers = a.ownTLS
	return nil
}
