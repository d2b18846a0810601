package genl

import "github.com/urbd/urbd/replication/state"

// CfgContext is struct drbd_cfg_context: which object a message is about. Volume
// and PeerNodeID are NoVolume and NoNode if the message does not name them.
type CfgContext struct {
	Volume       uint32
	ResourceName string
	MyAddr       Addr
	PeerAddr     Addr
	ConnName     string
	PeerNodeID   uint32
}

// Absent numbers in a CfgContext.
const (
	NoVolume = ^uint32(0)
	NoNode   = ^uint32(0)
)

// cfgContext is the wire form of CfgContext.
type cfgContext struct {
	Volume       uint32 `nla:"1,ctx_volume"`
	ResourceName string `nla:"2,ctx_resource_name,max=128"`
	MyAddr       Addr   `nla:"3,ctx_my_addr"`
	PeerAddr     Addr   `nla:"4,ctx_peer_addr"`
	ConnName     string `nla:"5,ctx_conn_name,max=64"`
	PeerNodeID   uint32 `nla:"6,ctx_peer_node_id"`
}

// PutContext appends the fields of c that are present.
func (m *Message) PutContext(c CfgContext) {
	var f []FieldValue
	if c.Volume != NoVolume {
		f = append(f, FieldValue{1, c.Volume})
	}
	if c.ResourceName != "" {
		f = append(f, FieldValue{2, c.ResourceName})
	}
	if c.MyAddr.IsValid() {
		f = append(f, FieldValue{3, c.MyAddr})
	}
	if c.PeerAddr.IsValid() {
		f = append(f, FieldValue{4, c.PeerAddr})
	}
	if c.ConnName != "" {
		f = append(f, FieldValue{5, c.ConnName})
	}
	if c.PeerNodeID != NoNode {
		f = append(f, FieldValue{6, c.PeerNodeID})
	}
	m.PutFields(NestCfgContext, f...)
}

// Context reads the context of a message. A message without one has the context
// of no object.
func (m *Message) Context() (CfgContext, error) {
	w := cfgContext{Volume: NoVolume, PeerNodeID: NoNode}
	_, err := m.Get(&w)
	return CfgContext(w), err
}

// CfgReply is struct drbd_cfg_reply: lines that say why.
type CfgReply struct {
	InfoText []string `nla:"1,info_text"`
	// Cause is urbd's own. It names the exact reason where one return code stands for several.
	Cause state.Cause `nla:"40,cause,omitzero"`
}

// SetRoleParms is struct set_role_parms.
type SetRoleParms struct {
	Force bool `nla:"1,force"`
}

// ResizeParms is struct resize_parms.
type ResizeParms struct {
	Size         uint64 `nla:"1,resize_size"`    // sectors, 0 is all there is
	Force        bool   `nla:"2,resize_force"`   // --assume-peer-has-space
	NoResync     bool   `nla:"3,no_resync"`      // --assume-clean
	ALStripes    uint32 `nla:"4,al_stripes"`     // 0 is unchanged
	ALStripeSize uint32 `nla:"5,al_stripe_size"` // KiB, 0 is unchanged

	// These two are urbd's own.
	KeepData bool `nla:"40,keep_data,omitzero"` // --keep-data: the new room is not zeroed.
	OnlyRoom bool `nla:"41,only_room,omitzero"` // This node's disk only begins to prepare its new room, and the volume keeps its size.
}

// StartOVParms is struct start_ov_parms: the range of an online verify, in sectors.
type StartOVParms struct {
	Start uint64 `nla:"1,ov_start_sector"`
	Stop  uint64 `nla:"2,ov_stop_sector"`
}

// NewCUUIDParms is struct new_c_uuid_parms.
type NewCUUIDParms struct {
	ClearBitmap bool `nla:"1,clear_bm"`
	ForceResync bool `nla:"2,force_resync"`
}

// TimeoutParms is struct timeout_parms, the answer to GET_TIMEOUT_TYPE.
type TimeoutParms struct {
	Type uint32 `nla:"1,timeout_type,required"` // TimeoutDefault ...
}

// Values of TimeoutParms.Type, UT_*.
const (
	TimeoutDefault      uint32 = 0
	TimeoutDegraded     uint32 = 1
	TimeoutPeerOutdated uint32 = 2
)

// DisconnectParms is struct disconnect_parms.
type DisconnectParms struct {
	Force bool `nla:"1,force_disconnect"`
}

// DetachParms is struct detach_parms.
type DetachParms struct {
	Force               bool `nla:"1,force_detach"`
	IntentionalDiskless bool `nla:"2,intentional_diskless_detach"`
}

// InvalidateParms is struct invalidate_parms.
type InvalidateParms struct {
	SyncFromPeerNodeID int32 `nla:"1,sync_from_peer_node_id"` // -1 is any
	ResetBitmap        bool  `nla:"2,reset_bitmap"`
}

// ForgetPeerParms is struct forget_peer_parms.
type ForgetPeerParms struct {
	PeerNodeID int32 `nla:"1,forget_peer_node_id"`

	// KeepRecord is urbd's own. With it the Paxos record of the Primary stays, even if too few of its voters are left.
	// adjust sets it, because no administrator has asked for the forget-peer that adjust sends.
	KeepRecord bool `nla:"64,forget_keep_record,omitzero"`
	// OnlyKey is urbd's own too. With it only the key by which the peer is recognised is forgotten, so the peer may
	// still be configured.
	OnlyKey bool `nla:"65,forget_only_key,omitzero"`
}

// PathParms is struct path_parms: the two ends of a path.
type PathParms struct {
	MyAddr   Addr `nla:"1,my_addr" json:"MyAddr"`
	PeerAddr Addr `nla:"2,peer_addr" json:"PeerAddr"`
}

// PutPaths appends all paths of a connection to one nest, my and peer address in
// turn. Their numbers carry the mandatory bit, as readers of 9.0 expect.
func (m *Message) PutPaths(paths []PathParms) {
	m.nest(NestPathParms, func(w writer) {
		for _, p := range paths {
			w.put(1|flagMandatory, p.MyAddr.sockaddr())
			w.put(2|flagMandatory, p.PeerAddr.sockaddr())
		}
	})
}

// ConnectParms is struct connect_parms.
type ConnectParms struct {
	Tentative     bool `nla:"1,tentative"`
	DiscardMyData bool `nla:"2,discard_my_data"`
}

// RenameResourceParms is struct rename_resource_parms.
type RenameResourceParms struct {
	NewName string `nla:"1,new_resource_name,max=128"`
}

// InvalPeerParms is struct invalidate_peer_parms.
type InvalPeerParms struct {
	ResetBitmap bool `nla:"1,p_reset_bitmap"`
}

// SuspendIOParms is struct suspend_io_parms.
type SuspendIOParms struct {
	BdevFreeze bool `nla:"1,bdev_freeze"`
}

func (*cfgContext) nest() Nest          { return NestCfgContext }
func (*CfgReply) nest() Nest            { return NestCfgReply }
func (*SetRoleParms) nest() Nest        { return NestSetRoleParms }
func (*ResizeParms) nest() Nest         { return NestResizeParms }
func (*StartOVParms) nest() Nest        { return NestStartOVParms }
func (*NewCUUIDParms) nest() Nest       { return NestNewCUUIDParms }
func (*TimeoutParms) nest() Nest        { return NestTimeoutParms }
func (*DisconnectParms) nest() Nest     { return NestDisconnectParms }
func (*DetachParms) nest() Nest         { return NestDetachParms }
func (*InvalidateParms) nest() Nest     { return NestInvalidateParms }
func (*ForgetPeerParms) nest() Nest     { return NestForgetPeerParms }
func (*PathParms) nest() Nest           { return NestPathParms }
func (*ConnectParms) nest() Nest        { return NestConnectParms }
func (*RenameResourceParms) nest() Nest { return NestRenameResourceParms }
func (*InvalPeerParms) nest() Nest      { return NestInvalPeerParms }
func (*SuspendIOParms) nest() Nest      { return NestSuspendIOParms }

// Named is the context of a resource and of nothing inside it.
func Named(resource string) CfgContext {
	return CfgContext{ResourceName: resource, Volume: NoVolume, PeerNodeID: NoNode}
}
