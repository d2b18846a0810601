package tcp

import (
	"crypto/ed25519"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/transport/auth"
	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
)

// Params are what a connection is made with. Zero values mean DRBD's defaults
// where there are any.
type Params struct {
	Local, Remote netip.AddrPort // the one path, where there are no Paths
	Paths         []route.Path   // the preferred one first

	ConnectInt     time.Duration // connect-int, the limit of one connect and the pause between two. The default is 10 s.
	PingTimeo      time.Duration // ping-timeout. Each packet of the handshake may take four times that. The default is 500 ms.
	SockCheckTimeo time.Duration // sock-check-timeo: the wait before both sockets are checked again; default PingTimeo

	CramAlg   string // cram-hmac-alg. If it is empty, only another urbd can prove the secret.
	Secret    string // shared-secret
	AnySecret bool   // the peer may have another Secret; it does not go with CramAlg
	// WaivesSecret admits a peer that cannot be asked for Secret, because it does not encrypt and there is no CramAlg.
	WaivesSecret bool

	// These three say who the nodes are (identity.go).
	Key      func() ed25519.PrivateKey // It returns this node's key for each handshake, without waiting. With no key the node shows none.
	KeyStore KeyStore                  // If it is nil, any machine is taken for the peer.
	Resource string                    // The resource's name on this node.

	TLS        *ktls.Options  // Encryption with certificates, or nil.
	Encryption *Encryption    // Encryption without certificates. If it and TLS are nil, the connection is in clear.
	Balance    *lanes.Options // load-balance-paths; nil: one path at a time

	// Roams says that one of the nodes may be behind address translation, or change its address. The peer may then call
	// from anywhere, if the connection is encrypted and the peer proves Secret or has a certificate (caller.go).
	Roams bool

	// Renewal says that the sockets are for a connection that is up (transport.Renewal). They are
	// made only with a peer that says the same, and no failure is final.
	Renewal bool

	NodeID, PeerNodeID uint8 // told and checked from level 110 on
	Connections        int   // How many connections the resource has. More than one needs protocol version 110.

	MinVersion, MaxVersion uint32 // offered; default 100 to 101
	Features               uint32 // offered, wire.FF*; default wire.Features84 if MaxVersion is 0
	PrefersLevel101        bool   // An urbd that says the same is spoken to in DRBD 8.4's dialect.

	Sndbuf, Rcvbuf int // sndbuf-size, rcvbuf-size in bytes, 0: the kernel's choice

	// Trouble is called with the reason each time the peer is not reached. It may be nil.
	Trouble func(error)
	// Took is called with the path of the Result, before Dial returns. It may be nil.
	Took func(route.Path)

	Rand *rand.Rand // tosses the coins; nil: the process's. For one Dial at a time
	Log  zerolog.Logger

	opening [wire.FirstHeaderLen]byte // Only Await sets it.

	dismisses    bool // Only Dismiss sets it.
	listensFirst bool // The peer of the last attempt speaks without waiting for us (greeting.go).
}

// Result is a connection that is ready for a transport.Link. The descriptors
// are non-blocking, close-on-exec, and the caller's.
type Result struct {
	Data, Control int
	Version       uint32        // agreed protocol version
	Features      uint32        // agreed features
	Release       release.Level // of the peer, 0 if it is DRBD
	Resolve       bool          // RESOLVE_CONFLICTS: we accepted the control stream
	Renewable     bool          // the connection is encrypted, and the peer takes part in a transport.Renewal

	Encrypted bool
	Ciphers   usertls.Pair // If it is set, all I/O on the descriptors must go through it. A transport.Renewal gives it to the Link.
	Secret    []byte       // for Encryption.Joins; nil unless the connection is encrypted without certificates

	Lanes *lanes.Bundle // owns the descriptors where the load is balanced, else nil
}

// withDefaults returns p with what was left out.
func (p Params) withDefaults() Params {
	def := func(d *time.Duration, v time.Duration) {
		if *d <= 0 {
			*d = v
		}
	}
	def(&p.ConnectInt, 10*time.Second)
	def(&p.PingTimeo, 500*time.Millisecond)
	def(&p.SockCheckTimeo, p.PingTimeo)
	if p.MaxVersion == 0 {
		p.MinVersion, p.MaxVersion, p.Features = 100, 101, wire.Features84
	}
	if len(p.Paths) == 0 {
		p.Paths = []route.Path{{Local: p.Local, Remote: p.Remote}}
	}
	if len(p.Paths) == 1 {
		p.Log = p.Log.With().Stringer("local", p.Paths[0].Local).Stringer("peer", p.Paths[0].Remote).Logger()
	}
	return p
}

// check refuses what can never work.
func (p *Params) check() error {
	for _, path := range p.Paths {
		switch {
		case !path.Local.IsValid() || !path.Remote.IsValid():
			return refuse(ErrParams, "address %v or peer address %v is missing", path.Local, path.Remote)
		case network(path.Local) != network(path.Remote):
			return refuse(ErrParams, "address %v and peer address %v are of different families", path.Local, path.Remote)
		}
	}
	switch {
	case p.CramAlg == "":
		return nil
	case p.Secret == "":
		return refuse(ErrParams, "cram-hmac-alg %s without a shared-secret", p.CramAlg)
	}
	if err := auth.Check(p.CramAlg); err != nil {
		return refuse(ErrParams, "%v", err)
	}
	return nil
}

// coin is true half of the time.
func (p *Params) coin() bool {
	if p.Rand == nil {
		return rand.IntN(2) == 0
	}
	return p.Rand.IntN(2) == 0
}

// firstTimeout is how long the peer may take for one packet of the handshake.
func (p *Params) firstTimeout() time.Duration { return 4 * p.PingTimeo }
