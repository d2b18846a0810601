package control

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/digests"
)

// newPeer adds a connection. As in DRBD, a peer that exists already is refused with ERR_INVALID_REQUEST.
func (q *request) newPeer() Result {
	if q.res.Connection(q.id.PeerNodeID) != nil {
		return Fail(genl.ErrInvalidRequest, "peer connection already exists")
	}
	var c NetConf
	if r := q.get(genl.NetOptions, &c); !r.Succeeded() {
		return r
	}
	if r := checkNewNetConf(&c); !r.Succeeded() {
		return r
	}
	for i := range q.res.Connections {
		if n := q.res.Connections[i].Net.Name; n != "" && n == c.Name {
			return Fail(genl.ErrInvalidRequest, "connection name %s is used for peer node id %d", n, q.res.Connections[i].PeerNodeID)
		}
	}
	return q.backend.NewPeer(q.ctx, q.peer(), c)
}

func checkNewNetConf(c *NetConf) Result {
	if !slices.Contains([]string{"", "tcp", "lb-tcp"}, c.TransportName) {
		return Fail(genl.ErrCreateTransport, "transport %q is not known, there is tcp and lb-tcp", c.TransportName)
	}
	if r := checkConnectionName(c.Name); !r.Succeeded() {
		return r
	}
	return checkNetConf(c)
}

func (q *request) peer() Peer { return Peer{q.res.Name, q.id.PeerNodeID} }

// These are the digests that an option may name, also by the name of a kernel driver such as sha1-generic. KeyedDigests
// are those that an HMAC can use, which excludes the CRCs.
var (
	KeyedDigests = []string{"md5", "sha1", "sha224", "sha256", "sha384", "sha512", "sha3-224", "sha3-256", "sha3-384", "sha3-512"}
	Digests      = append([]string{"crc32c", "crc32", "crct10dif"}, KeyedDigests...)
)

// checkConnectionName refuses a name that would spoil the lines of events2, JSON or metrics.
func checkConnectionName(name string) Result {
	if !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return Fail(genl.ErrInvalidRequest, "the connection name %q is not UTF-8, or has control characters: choose another name, or save the configuration as UTF-8", name)
	}
	return OK()
}

// CheckNetOptions tells a tool beforehand whether the daemon would take the options of a section "net" together.
func CheckNetOptions(values map[string]string) error {
	c := NetConf{Name: "peer"}
	genl.NetOptions.SetDefaults(&c)
	for name, text := range values {
		if op := genl.NetOptions.Find(name); op != nil {
			if err := genl.NetOptions.Assign(&c, op, text); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if r := checkNewNetConf(&c); !r.Succeeded() {
		return errors.New(cmp.Or(strings.Join(r.Info, " "), r.Code.Text()))
	}
	return nil
}

// checkNetConf refuses values that are valid one by one, and wrong together.
func checkNetConf(c *NetConf) Result {
	switch {
	case c.TLS && c.Name == "":
		return Fail(genl.ErrInvalidRequest, "'tls yes' needs the name that the peer's certificate has: give --_name")
	case c.TLSNoSet && c.RequireEncryption:
		return Fail(genl.ErrInvalidRequest, "'tls no' and 'require-encryption yes' contradict each other: remove one of them")
	case c.WireProtocol != genl.ProtocolC && c.TwoPrimaries:
		return Code(genl.ErrNotProtoC)
	case c.WireProtocol == genl.ProtocolA && c.FencingPolicy == fencingStonith:
		return Code(genl.ErrStonithAndProtA)
	case c.WireProtocol != genl.ProtocolA && c.OnCongestion != 0:
		return Code(genl.ErrCongNotProtoA)
	case !knownDigest(KeyedDigests, c.CRAMHMACAlg):
		return Fail(genl.ErrAuthAlg, "cram-hmac-alg %s is not one of %s", c.CRAMHMACAlg, strings.Join(KeyedDigests, ", "))
	case !knownDigest(Digests, c.IntegrityAlg):
		return Fail(genl.ErrIntegrityAlg, "data-integrity-alg %s is not one of %s", c.IntegrityAlg, strings.Join(Digests, ", "))
	case !knownDigest(Digests, c.CSumsAlg):
		return Fail(genl.ErrCSumsAlg, "csums-alg %s is not one of %s", c.CSumsAlg, strings.Join(Digests, ", "))
	case !knownDigest(Digests, c.VerifyAlg):
		return Fail(genl.ErrVerifyAlg, "verify-alg %s is not one of %s", c.VerifyAlg, strings.Join(Digests, ", "))
	}
	return OK()
}

// fencingStonith is FP_STONITH.
const fencingStonith = 2

// rrAutoDiscard is ASB_AUTO_DISCARD.
const rrAutoDiscard = 12

func knownDigest(list []string, name string) bool {
	return name == "" || slices.Contains(list, digests.Algorithm(name))
}

// delPeer disconnects a peer, and then removes its connection.
func (q *request) delPeer() Result {
	if r := q.disconnect(); !r.Succeeded() {
		return r
	}
	return q.backend.DelPeer(q.ctx, q.peer())
}

func (q *request) disconnect() Result {
	var p genl.DisconnectParms
	if r := q.get(genl.DisconnectOptions, &p); !r.Succeeded() {
		return r
	}
	r := q.backend.Disconnect(q.ctx, q.peer(), p.Force)
	if r.Code == genl.SSAlreadyStandalone {
		r = Code(genl.SSNothingToDo)
	}
	return r
}

// pathParms reads both ends of a path.
func (q *request) pathParms() (Path, Result) {
	var p Path
	if _, err := q.m.Get(&p); err != nil {
		return p, q.decoded(err)
	}
	switch {
	case !p.MyAddr.IsValid() || !p.PeerAddr.IsValid():
		return p, Fail(genl.ErrInvalidRequest, "local or peer address is missing")
	case p.MyAddr.Family() != p.PeerAddr.Family():
		return p, Fail(genl.ErrInvalidRequest, "local and peer address are of different families")
	}
	return p, OK()
}

// newPath adds a path. Two peers may share the local address and port if theirs differ, but no two paths may have both
// ends in common.
func (q *request) newPath() Result {
	p, r := q.pathParms()
	if !r.Succeeded() {
		return r
	}
	for _, other := range q.finder.Listening(p.MyAddr) {
		for i := range other.Connections {
			c := &other.Connections[i]
			if c.path(p) != nil {
				return Fail(genl.ErrLocalAndPeerAddr, "resource %s has this path to %s", other.Name, c.peerName())
			}
			if other.Name != q.res.Name && c.from(p.MyAddr) {
				return Fail(genl.ErrLocalAddr, "resource %s listens at %v", other.Name, p.MyAddr)
			}
		}
	}
	return q.backend.NewPath(q.ctx, q.peer(), p)
}

func (q *request) delPath() Result {
	p, r := q.pathParms()
	if !r.Succeeded() {
		return r
	}
	another := slices.ContainsFunc(q.conn.Paths, func(o PathState) bool { return o.Established && o.Path != p })
	switch s := q.conn.path(p); {
	case s == nil:
		return Fail(genl.ErrInvalidRequest, "no such path")
	case s.Established && !another && q.conn.Info.State > genl.TearDown:
		return Fail(genl.ErrInvalidRequest, "cannot remove the path that is in use, disconnect first")
	case len(q.conn.Paths) == 1 && q.conn.Info.State > genl.Disconnecting:
		return Fail(genl.ErrInvalidRequest, "cannot remove the last path while the peer is looked for, disconnect first")
	}
	return q.backend.DelPath(q.ctx, q.peer(), p)
}

func (q *request) connect() Result {
	var c genl.ConnectParms
	if r := q.get(genl.ConnectOptions, &c); !r.Succeeded() {
		return r
	}
	switch {
	case q.conn.Info.State != genl.StandAlone:
		return Code(genl.ErrNetConfigured)
	case len(q.conn.Paths) == 0:
		return Fail(genl.ErrInvalidRequest, "connection endpoint(s) missing")
	case c.DiscardMyData && q.res.Info.Role == genl.RolePrimary:
		return Code(genl.ErrDiscardImpossible)
	}
	return q.backend.Connect(q.ctx, q.peer(), c)
}

func (q *request) netOpts() Result {
	c := q.conn.Net
	if r := q.change(genl.NetOptions, &c); !r.Succeeded() {
		return r
	}
	if r := checkNetConf(&c); !r.Succeeded() {
		return r
	}
	if r := checkConnectionName(c.Name); !r.Succeeded() && c.Name != q.conn.Net.Name { // an older version may have accepted it
		return r
	}
	if r := q.checkNetChange(&c); !r.Succeeded() {
		return r
	}
	r, old := q.backend.NetOpts(q.ctx, q.peer(), c), &q.conn.Net
	r = remark(r, c.RRConflict == rrAutoDiscard && old.RRConflict != rrAutoDiscard, "'rr-conflict auto-discard' is not implemented yet: it acts as 'disconnect'.")
	r = remark(r, q.conn.Info.State == genl.Connected && c.TLSNoSet != old.TLSNoSet, "The option tls takes effect when the connection is made the next time.")
	return remark(r, q.conn.Info.State == genl.Connected && (c.SndbufSize != old.SndbufSize || c.RcvbufSize != old.RcvbufSize),
		"sndbuf-size and rcvbuf-size take effect when the connection is made the next time.")
}

// checkNetChange refuses what cannot change in the state that the connection is in.
func (q *request) checkNetChange(c *NetConf) Result {
	old, info := &q.conn.Net, &q.conn.Info
	if old.TwoPrimaries && !c.TwoPrimaries && q.res.Info.Role == genl.RolePrimary && info.Role == genl.RolePrimary {
		return Code(genl.ErrNeedAllowTwoPri)
	}
	for i := range q.conn.PeerDevices {
		repl := q.conn.PeerDevices[i].Info.ReplState
		switch {
		case repl.Verifying() && c.VerifyAlg != old.VerifyAlg:
			return Code(genl.ErrVerifyRunning)
		case repl.Syncing() && !repl.Verifying() && c.CSumsAlg != old.CSumsAlg:
			return Code(genl.ErrCSumsResyncRunning)
		}
	}
	return OK()
}
