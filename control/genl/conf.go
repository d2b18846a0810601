package genl

// DiskConf is struct disk_conf: a backing disk and its options.
type DiskConf struct {
	BackingDev             string `nla:"1,backing_dev,required,invariant,max=128"`
	MetaDev                string `nla:"2,meta_dev,required,invariant,max=128"`
	MetaDevIdx             int32  `nla:"3,meta_dev_idx,required,invariant"` // MetaInternal, MetaFlexExternal or a slot
	DiskSize               uint64 `nla:"4,disk_size,invariant"`             // sectors, 0 is all
	OnIOError              uint32 `nla:"6,on_io_error"`                     // EP_*
	ResyncAfter            int32  `nla:"9,resync_after"`                    // minor, -1 is none
	ALExtents              uint32 `nla:"10,al_extents"`                     // 4 MiB each
	DiskBarrier            bool   `nla:"16,disk_barrier"`
	DiskFlushes            bool   `nla:"17,disk_flushes"`
	DiskDrain              bool   `nla:"18,disk_drain"`
	MDFlushes              bool   `nla:"19,md_flushes"`
	DiskTimeout            uint32 `nla:"20,disk_timeout"`   // 0.1 s, 0 is off
	ReadBalancing          uint32 `nla:"21,read_balancing"` // RB_*
	UnplugWatermark        uint32 `nla:"22,unplug_watermark"`
	ALUpdates              bool   `nla:"23,al_updates"`
	DiscardZeroesIfAligned bool   `nla:"24,discard_zeroes_if_aligned"`
	RSDiscardGranularity   uint32 `nla:"25,rs_discard_granularity"` // bytes, 0 is off
	DisableWriteSame       bool   `nla:"26,disable_write_same"`
	Bitmap                 bool   `nla:"27,d_bitmap"`
}

// Values of DiskConf.MetaDevIdx below the slot numbers, DRBD_MD_INDEX_*.
const (
	MetaInternal     int32 = -1
	MetaFlexExternal int32 = -2
	MetaFlexInternal int32 = -3
)

// ResourceOpts is struct res_opts: the options section of a resource.
type ResourceOpts struct {
	CPUMask               string `nla:"1,cpu_mask,max=256"`
	OnNoData              uint32 `nla:"2,on_no_data"` // OND_IO_ERROR, OND_SUSPEND_IO
	AutoPromote           bool   `nla:"3,auto_promote"`
	NodeID                uint32 `nla:"4,node_id,required,invariant"`
	PeerAckWindow         uint32 `nla:"5,peer_ack_window"`      // sectors
	TwoPCTimeout          uint32 `nla:"6,twopc_timeout"`        // 0.1 s
	TwoPCRetryTimeout     uint32 `nla:"7,twopc_retry_timeout"`  // 0.1 s
	PeerAckDelay          uint32 `nla:"8,peer_ack_delay"`       // ms
	AutoPromoteTimeout    uint32 `nla:"9,auto_promote_timeout"` // 0.1 s
	NrRequests            uint32 `nla:"10,nr_requests"`         // requests in flight per volume
	Quorum                int32  `nla:"11,quorum"`              // nodes, or QuorumOff, QuorumMajority, QuorumAll
	OnNoQuorum            uint32 `nla:"12,on_no_quorum"`        // ONQ_IO_ERROR, ONQ_SUSPEND_IO
	QuorumMinRedundancy   int32  `nla:"13,quorum_min_redundancy"`
	OnSuspPrimaryOutdated uint32 `nla:"14,on_susp_primary_outdated"`
	DRBD8CompatMode       bool   `nla:"15,drbd8_compat_mode"`
	ExplicitDRBD8Compat   bool   `nla:"16,explicit_drbd8_compat"`

	// QuorumOffSet is urbd's own. It is true if the configuration says 'quorum off'; see QuorumIsUnset.
	QuorumOffSet bool `nla:"100,quorum_off_set,omitzero"`
}

// Symbolic values of ResourceOpts.Quorum, QOU_*.
const (
	QuorumOff      int32 = 0
	QuorumMajority int32 = 1024
	QuorumAll      int32 = 1025
)

// NetConf is struct net_conf: the net section of a connection.
type NetConf struct {
	SharedSecret        string `nla:"1,shared_secret,sensitive,max=64"`
	CRAMHMACAlg         string `nla:"2,cram_hmac_alg,max=64"`
	IntegrityAlg        string `nla:"3,integrity_alg,max=64"`
	VerifyAlg           string `nla:"4,verify_alg,max=64"`
	CSumsAlg            string `nla:"5,csums_alg,max=64"`
	WireProtocol        uint32 `nla:"6,wire_protocol"` // ProtocolA, ProtocolB, ProtocolC
	ConnectInt          uint32 `nla:"7,connect_int"`   // s
	Timeout             uint32 `nla:"8,timeout"`       // 0.1 s
	PingInt             uint32 `nla:"9,ping_int"`      // s
	PingTimeo           uint32 `nla:"10,ping_timeo"`   // 0.1 s
	SndbufSize          uint32 `nla:"11,sndbuf_size"`  // bytes, 0 is auto
	RcvbufSize          uint32 `nla:"12,rcvbuf_size"`  // bytes, 0 is auto
	KOCount             uint32 `nla:"13,ko_count"`
	MaxEpochSize        uint32 `nla:"15,max_epoch_size"` // writes
	AfterSB0P           uint32 `nla:"17,after_sb_0p"`    // ASB_*
	AfterSB1P           uint32 `nla:"18,after_sb_1p"`
	AfterSB2P           uint32 `nla:"19,after_sb_2p"`
	RRConflict          uint32 `nla:"20,rr_conflict"`
	OnCongestion        uint32 `nla:"21,on_congestion"` // OC_*
	CongFill            uint32 `nla:"22,cong_fill"`     // sectors
	CongExtents         uint32 `nla:"23,cong_extents"`
	TwoPrimaries        bool   `nla:"24,two_primaries"`
	TCPCork             bool   `nla:"26,tcp_cork"`
	AlwaysASBP          bool   `nla:"27,always_asbp"`
	UseRLE              bool   `nla:"29,use_rle"`
	FencingPolicy       uint32 `nla:"30,fencing_policy"` // FencingDontCare ...
	Name                string `nla:"31,name,max=64"`
	CSumsAfterCrashOnly bool   `nla:"33,csums_after_crash_only"`
	SockCheckTimeo      uint32 `nla:"34,sock_check_timeo"` // 0.1 s, 0 is ping_timeo
	TransportName       string `nla:"35,transport_name,invariant,max=64"`
	MaxBuffers          uint32 `nla:"36,max_buffers"` // pages
	AllowRemoteRead     bool   `nla:"37,allow_remote_read"`
	TLS                 bool   `nla:"38,tls"`
	TLSPrivkey          int32  `nla:"39,tls_privkey"` // serials of keys
	TLSCertificate      int32  `nla:"40,tls_certificate"`
	TLSKeyring          int32  `nla:"41,tls_keyring"`
	LoadBalancePaths    bool   `nla:"42,load_balance_paths,invariant"`
	RDMACtrlRcvbufSize  uint32 `nla:"43,rdma_ctrl_rcvbuf_size"` // bytes
	RDMACtrlSndbufSize  uint32 `nla:"44,rdma_ctrl_sndbuf_size"` // bytes

	// TLSNoSet is urbd's own. It is true if the configuration says 'tls no'; see TLSIsUnset.
	TLSNoSet bool `nla:"100,tls_no_set,omitzero"`
	// RequireEncryption is urbd's own. It turns away a peer that does not encrypt.
	RequireEncryption bool `nla:"101,require_encryption,mandatory"`
	// Witness is urbd's own. If it is not empty, the peer is a witness at that address, and SharedSecret is the key of the link.
	Witness string `nla:"102,witness,mandatory,max=272"`
}

// Values of NetConf.WireProtocol, DRBD_PROT_*.
const (
	ProtocolA uint32 = 1
	ProtocolB uint32 = 2
	ProtocolC uint32 = 3
)

// DeviceConf is struct device_conf: what new-minor may say about a device.
type DeviceConf struct {
	MaxBioSize          uint32 `nla:"1,max_bio_size,invariant"` // bytes
	IntentionalDiskless bool   `nla:"2,intentional_diskless"`
	BlockSize           uint32 `nla:"3,block_size"`          // bytes
	DiscardGranularity  uint32 `nla:"4,discard_granularity"` // bytes, DiscardGranularityUnset
}

// DiscardGranularityUnset is the default of DeviceConf.DiscardGranularity.
const DiscardGranularityUnset = ^uint32(0)

// PeerDeviceConf is struct peer_device_conf: resync options of volume × connection.
type PeerDeviceConf struct {
	ResyncRate               uint32 `nla:"1,resync_rate"`    // KiB/s
	CPlanAhead               uint32 `nla:"2,c_plan_ahead"`   // 0.1 s
	CDelayTarget             uint32 `nla:"3,c_delay_target"` // 0.1 s
	CFillTarget              uint32 `nla:"4,c_fill_target"`  // sectors
	CMaxRate                 uint32 `nla:"5,c_max_rate"`     // KiB/s, 0 is no limit
	CMinRate                 uint32 `nla:"6,c_min_rate"`     // KiB/s, 0 is never throttle
	Bitmap                   bool   `nla:"7,bitmap"`
	ResyncWithoutReplication bool   `nla:"8,resync_without_replication"`
	PeerTiebreaker           bool   `nla:"9,peer_tiebreaker"`

	// CMaxRateSet is urbd's own. It is true if the configuration names c-max-rate with its default value.
	CMaxRateSet bool `nla:"100,c_max_rate_set,omitzero"`
}

func (*DiskConf) nest() Nest       { return NestDiskConf }
func (*ResourceOpts) nest() Nest   { return NestResourceOpts }
func (*NetConf) nest() Nest        { return NestNetConf }
func (*DeviceConf) nest() Nest     { return NestDeviceConf }
func (*PeerDeviceConf) nest() Nest { return NestPeerDeviceOpts }
