package control

import (
	"context"
	"fmt"

	"github.com/urbd/urbd/control/genl"
)

// maxNodeID is DRBD_NODE_ID_MAX - 1.
const maxNodeID = 31

// newResource adds a resource. An existing resource is left as it is, which counts as success if its node id is the
// same.
func (q *request) newResource() Result {
	name := q.id.ResourceName
	if why := badResourceName(name); why != "" {
		return Fail(genl.ErrInvalidRequest, "%s", why)
	}
	var o ResourceOpts
	if r := q.get(genl.ResourceOptions, &o); !r.Succeeded() {
		return r
	}
	if missing := q.m.Missing(&o); len(missing) > 0 {
		return Fail(genl.ErrMandatoryTag, "required attribute missing: %s", missing[0])
	}
	if o.NodeID > maxNodeID {
		return Fail(genl.ErrInvalidRequest, "invalid node id (0 ... %d)", maxNodeID)
	}
	if old := q.finder.Find(name); old != nil {
		if old.Opts.NodeID != o.NodeID {
			return Fail(genl.ErrAlreadyExists, "resource %s exists with node id %d", name, old.Opts.NodeID)
		}
		return OK()
	}
	return q.backend.NewResource(q.ctx, name, o)
}

// badResourceName says what is wrong with a name, by the rules of strict_names.
func badResourceName(name string) string {
	switch {
	case name == "":
		return "resource name is missing"
	case name == "all":
		return "resource name 'all' is reserved"
	case name == "." || name == "..": // Files and folders are named after a resource.
		return fmt.Sprintf("resource name '%s' means another folder in a path", name)
	case len(name) > 127:
		return "resource name is longer than 127 characters"
	}
	for _, c := range []byte(name) {
		if !nameByte(c) {
			return fmt.Sprintf("invalid character %q in resource name", c)
		}
	}
	return ""
}

func nameByte(c byte) bool {
	switch {
	case c >= '0' && c <= '9', c >= 'A' && c <= 'Z', c >= 'a' && c <= 'z':
		return true
	}
	return c == '+' || c == '.' || c == '_' || c == '-'
}

func (q *request) delResource() Result {
	switch {
	case len(q.res.Connections) > 0:
		return Code(genl.ErrNetConfigured)
	case len(q.res.Devices) > 0:
		return Code(genl.ErrResInUse)
	}
	return q.backend.DelResource(q.ctx, q.res.Name)
}

func (q *request) renameResource() Result {
	var p genl.RenameResourceParms
	if _, err := q.m.Get(&p); err != nil {
		return q.decoded(err)
	}
	if why := badResourceName(p.NewName); why != "" {
		return Fail(genl.ErrInvalidRequest, "%s", why)
	}
	if q.finder.Find(p.NewName) != nil {
		return Fail(genl.ErrAlreadyExists, "cannot rename to %s: name already in use", p.NewName)
	}
	return q.backend.RenameResource(q.ctx, q.res.Name, p.NewName)
}

func (q *request) resourceOpts() Result {
	o := q.res.Opts
	if r := q.change(genl.ResourceOptions, &o); !r.Succeeded() {
		return r
	}
	return q.backend.ResourceOpts(q.ctx, q.res.Name, o)
}

func (q *request) primary() Result {
	var p genl.SetRoleParms
	if r := q.get(genl.RoleOptions, &p); !r.Succeeded() {
		return r
	}
	return q.backend.Primary(q.ctx, q.res.Name, p.Force)
}

func (q *request) secondary() Result {
	var p genl.SetRoleParms
	if r := q.get(genl.RoleOptions, &p); !r.Succeeded() {
		return r
	}
	return q.backend.Secondary(q.ctx, q.res.Name, p.Force)
}

func (q *request) forgetPeer() Result {
	p := genl.ForgetPeerParms{PeerNodeID: -1}
	if _, err := q.m.Get(&p); err != nil {
		return q.decoded(err)
	}
	if r := q.checkPeerID(uint32(p.PeerNodeID)); !r.Succeeded() {
		return Result{Code: genl.ErrInvalidPeerNodeID, Info: r.Info}
	}
	peer := Peer{q.res.Name, uint32(p.PeerNodeID)}
	if backend, ok := q.backend.(keyForgetter); ok && p.OnlyKey {
		return backend.ForgetKey(q.ctx, peer)
	}
	if q.res.Connection(peer.NodeID) != nil {
		return Code(genl.ErrNetConfigured)
	}
	if backend, ok := q.backend.(peerForgetter); ok && p.KeepRecord {
		return backend.ForgetPeerKeepingRecord(q.ctx, peer)
	}
	return q.backend.ForgetPeer(q.ctx, peer)
}

// keyForgetter is a Backend that recognises its peers by their keys.
type keyForgetter interface {
	// ForgetKey has a resource accept the next machine that connects as a peer.
	ForgetKey(ctx context.Context, p Peer) Result
}

// peerForgetter is a Backend whose volumes may have a record, the Paxos agreement on which node is Primary.
type peerForgetter interface {
	// ForgetPeerKeepingRecord is ForgetPeer, but never ends a record.
	ForgetPeerKeepingRecord(ctx context.Context, p Peer) Result
}
