package tcp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/auth"
	"github.com/urbd/urbd/transport/wire"
)

// This file does the handshake on two connected sockets, before a transport.Link gets them. The nodes greet each other
// (greeting.go), start encryption if both offer it (encryption.go, tls.go), check the peer's key (identity.go), agree
// on a level, which is the protocol version with its feature flags, and authenticate by the shared secret unless the
// encryption has done that. An error that is a *Refused is final, and after any other one Dial tries again.

const (
	level84  = 101 // the last of 8.4's dialect
	level110 = 110 // the first with node ids and more than one peer
	level118 = 118 // the first of 9's dialect that is spoken here
)

var errSecretUnproved = fail(ErrAuthentication, "authentication: the peer has not proved the shared-secret. Kernel DRBD needs 'cram-hmac-alg sha256;' on all nodes for that")

// handshake agrees on a level and authenticates, on the data stream.
func (a *attempt) handshake(ctx context.Context) (*Result, error) {
	if a.p.Key != nil {
		a.key = a.p.Key()
	}
	if a.p.TLS != nil {
		if err := a.secure(ctx); err != nil {
			return nil, err
		}
	}
	theirs, err := a.greet(ctx, nil)
	if errors.Is(err, unix.EIO) { // That is a TLS alert. A client finishes its handshake before the server has verified it.
		return nil, fail(ErrTLSHandshake, "TLS handshake: the peer has broken it off, its log says why: %w", err)
	}
	if err == nil && a.p.Encryption != nil {
		theirs, err = a.encryptIfOffered(ctx, theirs)
	}
	if err != nil {
		return nil, err
	}
	if theirs.isMisread {
		return nil, errMisread
	}
	shown, err := a.recognise(theirs.Proof)
	if err != nil {
		return nil, err
	}
	common := a.options() & theirs.Options
	l, err := a.p.agree(theirs, common)
	if err != nil {
		return nil, err
	}
	alg := a.p.CramAlg
	if common&wire.BareSecret != 0 {
		alg = "sha256"
	}
	switch {
	case a.secret != nil: // The keys have proved the secret.
	case alg != "":
		err = a.authenticate(ctx, l, alg)
	case a.p.Secret != "" && !a.p.AnySecret && !a.p.WaivesSecret:
		err = errSecretUnproved
	}
	if err == nil && theirs.Options&wire.Dismisses != 0 {
		err = ErrRemoved
	}
	if err == nil {
		err = a.remember(shown)
	}
	if err != nil {
		return nil, err
	}
	encrypted := a.isEncrypted()
	a.p.Log.Info().Bool("encrypted", encrypted).Msg("streams are ready")
	return &Result{Data: -1, Control: -1, Version: l.Version, Features: l.Features, Release: theirs.Release, Resolve: a.resolve,
		Encrypted: encrypted, Secret: a.secret, Renewable: encrypted && common&wire.Renewable != 0}, nil
}

// encryptIfOffered takes the greeting that the peer has sent in clear, and returns the one that counts.
func (a *attempt) encryptIfOffered(ctx context.Context, theirs *greeting) (*greeting, error) {
	if theirs.Options&wire.Encrypts == 0 {
		if e := a.p.Encryption; e.Demanded || e.Joins != nil {
			return nil, ErrPeerInClear
		}
		return theirs, nil
	}
	a.isUnverified = theirs.Options&wire.UnverifiedCaller != 0 && a.dialed && a.p.roams()
	err := a.encrypt(ctx)
	if err != nil && a.isUnverified && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, io.EOF) {
		return nil, fail(ErrAuthentication, "authentication: we call from an address that the peer does not know, and it has not accepted our shared-secret: %w", err)
	}
	if err == nil {
		theirs, err = a.greet(ctx, theirs.Features)
	}
	if err != nil && a.lacksSecret {
		return nil, fail(ErrAuthentication, "authentication: the peer has a shared-secret, and we have none: %w", err)
	}
	return theirs, err
}

// agree finds the level that both sides offer. common are the options that both have.
func (p *Params) agree(f *greeting, common wire.Options) (wire.Level, error) {
	high := f.ProtocolMax
	if high == 0 {
		high = f.ProtocolMin
	}
	if p.MaxVersion < f.ProtocolMin || p.MinVersion > high {
		return wire.Level{}, refuse(ErrDialects, "incompatible DRBD dialects: I support %d-%d, peer supports %d-%d",
			p.MinVersion, p.MaxVersion, f.ProtocolMin, high)
	}
	l := wire.Level{Version: min(p.MaxVersion, high), Features: p.Features & f.Flags}
	if common&wire.Pair != 0 {
		l.Version = min(l.Version, level84)
	}
	if l.Version <= level84 {
		l.Features &= wire.Features84
	}
	may84 := p.Connections <= 1 && max(p.MinVersion, f.ProtocolMin) <= level84
	switch {
	case l.Version > level84 && l.Version < level118 && may84:
		p.MaxVersion = level84
		return l, fmt.Errorf("peer supports %d-%d, and I none of %d-%d: offering %d at most", f.ProtocolMin, high, level84+1, level118-1, level84)
	case l.Version > level84 && l.Version < level118:
		return l, refuse(ErrDialects, "incompatible DRBD dialects: I support %d-%d without %d-%d, peer supports %d-%d",
			p.MinVersion, p.MaxVersion, level84+1, level118-1, f.ProtocolMin, high)
	case l.Version < level110 && p.Connections > 1:
		return l, refuse(ErrDialects, "Peer supports protocols %d-%d, but multiple connections are only supported in protocol 110 and above",
			f.ProtocolMin, high)
	case l.Version >= level110 && (f.Sender != uint32(p.PeerNodeID) || f.Receiver != uint32(p.NodeID)):
		// The pair may have been set up where node-ids did not count. DRBD 9 in its mode for the tools of 8.4 then derives
		// the ids 0 and 1 by another rule than urbdadm. Level 101 has no ids.
		isSwapped := f.Sender == uint32(p.NodeID) && f.Receiver == uint32(p.PeerNodeID) && max(f.Sender, f.Receiver) == 1
		if may84 && (f.Release != 0 || isSwapped) {
			p.MaxVersion = level84
		}
		return l, fmt.Errorf("peer presented a node_id of %d and expects %d, instead of %d and %d",
			f.Sender, f.Receiver, p.PeerNodeID, p.NodeID)
	}
	p.Log.Info().Uint32("version", l.Version).Uint32("features", l.Features).Uint32("peer_release_level", uint32(f.Release)).
		Msgf("Handshake successful: Agreed network protocol version %d", l.Version)
	return l, nil
}

// authenticate proves to each other that both know the secret. Mirrors
// drbd_do_auth: which failures end in StandAlone and which in another try.
func (a *attempt) authenticate(ctx context.Context, l wire.Level, alg string) error {
	challenge, end, err := a.challenges.begin()
	if err != nil {
		return err
	}
	defer end()
	st, err := auth.New(auth.Params{Alg: alg, Secret: a.p.Secret, Version: l.Version,
		Self: uint32(a.p.NodeID), Peer: uint32(a.p.PeerNodeID)}, challenge)
	if err != nil {
		return refuse(ErrParams, "%v", err)
	}
	err = a.prove(ctx, l, st)
	if errors.Is(err, auth.ErrStandAlone) {
		return refuse(ErrAuthentication, "Authentication of peer failed: %s", reason(err, auth.ErrStandAlone))
	}
	if errors.Is(err, auth.ErrRetry) {
		return fmt.Errorf("authenticate peer: %s", reason(err, auth.ErrRetry))
	}
	if err != nil {
		return fmt.Errorf("authenticate peer: %w", err)
	}
	a.p.Log.Info().Str("alg", alg).Msgf("Peer authenticated using %d bytes HMAC", st.ResponseSize())
	return nil
}

// reason returns the text of err without the suffix that the wrapped error follows has added. The caller states that
// consequence itself.
func reason(err, follows error) string {
	return strings.TrimSuffix(err.Error(), ": "+follows.Error())
}

// prove is the exchange itself.
func (a *attempt) prove(ctx context.Context, l wire.Level, st *auth.State) error {
	if err := a.send(ctx, l, &wire.Packet{Code: wire.PAuthChallenge, Volume: wire.VolumeNone, Bytes: st.Challenge()}); err != nil {
		return err
	}
	got, err := a.expect(ctx, l, wire.PAuthChallenge, "AuthChallenge", auth.ErrStandAlone)
	if err != nil {
		return err
	}
	response, err := st.OnChallenge(got)
	if err != nil {
		return err
	}
	if a.challenges.ours(got) {
		return fmt.Errorf("peer presented the challenge of another connection of this node, as a program does that looks for the answer: %w", auth.ErrRetry)
	}
	if err := a.send(ctx, l, &wire.Packet{Code: wire.PAuthResponse, Volume: wire.VolumeNone, Bytes: response}); err != nil {
		return err
	}
	if got, err = a.expect(ctx, l, wire.PAuthResponse, "AuthResponse", auth.ErrRetry); err != nil {
		return err
	}
	return st.OnResponse(got)
}

// expect reads a packet with the code c, and returns its body. For another packet, or an impossible size, it returns an
// error that wraps the argument otherwise.
func (a *attempt) expect(ctx context.Context, l wire.Level, c wire.Code, name string, otherwise error) ([]byte, error) {
	h, err := a.header(ctx, l)
	if err != nil {
		return nil, err
	}
	if h.Code != c {
		return nil, fmt.Errorf("expected %s packet, received: %v (0x%04x): %w", name, h.Code, uint16(h.Code), otherwise)
	}
	var got wire.Packet
	if err := a.body(ctx, h, l, &got); err != nil {
		if _, ok := errors.AsType[*wire.Error](err); ok {
			return nil, fmt.Errorf("%s payload of %d bytes: %w", name, h.Length, otherwise)
		}
		return nil, err
	}
	return got.Bytes, nil
}

func (a *attempt) send(ctx context.Context, l wire.Level, p *wire.Packet) error {
	return within(ctx, a.data, a.p.firstTimeout(), func() error {
		_, err := a.stream().Write(p.Append(nil, l))
		return err
	})
}

// header reads the header of the next packet and nothing more.
func (a *attempt) header(ctx context.Context, l wire.Level) (wire.Header, error) {
	b, err := a.read(ctx, l.HeaderLen())
	if err != nil {
		return wire.Header{}, err
	}
	if bytes.HasPrefix(b, []byte{0x16, 0x03}) { // a record of type handshake
		return wire.Header{}, fail(ErrTLSHandshake, "the peer begins a TLS handshake, and we do not have 'tls yes'")
	}
	return wire.DecodeHeader(b, l, wire.Data)
}

// body reads what belongs to a header. Its error is a *wire.Error if the packet
// may not be like that; nothing was read then.
func (a *attempt) body(ctx context.Context, h wire.Header, l wire.Level, p *wire.Packet) error {
	n, err := l.FixedLen(h)
	if err != nil {
		return err
	}
	b, err := a.read(ctx, n)
	if err != nil {
		return err
	}
	return wire.Decode(h, b, l, p)
}

func (a *attempt) read(ctx context.Context, n int) ([]byte, error) {
	b := make([]byte, n)
	err := within(ctx, a.data, a.p.firstTimeout(), func() error {
		_, err := io.ReadFull(a.stream(), b)
		return err
	})
	return b, err
}
