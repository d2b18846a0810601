package genl

// DiskConf is struct disk_conf: a backing disk and its options.
type DiskConf struct {
	BackingDev             string `nla:"1,backing_dev,required,invariant,max=128" json:"BackingDev"`
	MetaDev                string `nla:"2,meta_dev,required,invariant,max=128" json:"MetaDev"`
	MetaDevIdx             int32  `nla:"3,meta_dev_idx,required,invariant" json:"MetaDevIdx"` // MetaInternal, MetaFlexExternal or a slot
	DiskSize               uint64 `nla:"4,disk_size,invariant" json:"DiskSize"`               // sectors, 0 is all
	OnIOError              uint32 `nla:"6,on_io_error" json:"OnIOError"`                      // EP_*
	ResyncAfter            int32  `nla:"9,resync_after" json:"ResyncAfter"`                   // minor, -1 is none
	ALExtents              uint32 `nla:"10,al_extents" json:"ALExtents"`                      // 4 MiB each
	DiskBarrier            bool   `nla:"16,disk_barrier" json:"DiskBarrier"`
	DiskFlushes            bool   `nla:"17,disk_flushes" json:"DiskFlushes"`
	DiskDrain              bool   `nla:"18,disk_drain" json:"DiskDrain"`
	MDFlushes              bool   `nla:"19,md_flushes" json:"MDFlushes"`
	DiskTimeout            uint32 `nla:"20,disk_timeout" json:"DiskTimeout"`     // 0.1 s, 0 is off
	ReadBalancing          uint32 `nla:"21,read_balancing" json:"ReadBalancing"` // RB_*
	UnplugWatermark        uint32 `nla:"22,unplug_watermark" json:"UnplugWatermark"`
	ALUpdates              bool   `nla:"23,al_updates" json:"ALUpdates"`
	DiscardZeroesIfAligned bool   `nla:"24,discard_zeroes_if_aligned" json:"DiscardZeroesIfAligned"`
	RSDiscardGranularity   uint32 `nla:"25,rs_discard_granularity" json:"RSDiscardGranularity"` // bytes, 0 is off
	DisableWriteSame       bool   `nla:"26,disable_write_same" json:"DisableWriteSame"`
	Bitmap                 bool   `nla:"27,d_bitmap" json:"Bitmap"`
}

// Values of DiskConf.MetaDevIdx below the slot numbers, DRBD_MD_INDEX_*.
const (
	MetaInternal     int32 = -1
	MetaFlexExternal int32 = -2
	MetaFlexInternal int32 = -3
)

// ResourceOpts is struct res_opts: the options section of a resource.
type ResourceOpts struct {
	CPUMask               string `nla:"1,cpu_mask,max=256" json:"CPUMask"`
	OnNoData              uint32 `nla:"2,on_no_data" json:"OnNoData"` // OND_IO_ERROR, OND_SUSPEND_IO
	AutoPromote           bool   `nla:"3,auto_promote" json:"AutoPromote"`
	NodeID                uint32 `nla:"4,node_id,required,invariant" json:"NodeID"`
	PeerAckWindow         uint32 `nla:"5,peer_ack_window" json:"PeerAckWindow"`           // sectors
	TwoPCTimeout          uint32 `nla:"6,twopc_timeout" json:"TwoPCTimeout"`              // 0.1 s
	TwoPCRetryTimeout     uint32 `nla:"7,twopc_retry_timeout" json:"TwoPCRetryTimeout"`   // 0.1 s
	PeerAckDelay          uint32 `nla:"8,peer_ack_delay" json:"PeerAckDelay"`             // ms
	AutoPromoteTimeout    uint32 `nla:"9,auto_promote_timeout" json:"AutoPromoteTimeout"` // 0.1 s
	NrRequests            uint32 `nla:"10,nr_requests" json:"NrRequests"`                 // requests in flight per volume
	Quorum                int32  `nla:"11,quorum" json:"Quorum"`                          // nodes, or QuorumOff, QuorumMajority, QuorumAll
	OnNoQuorum            uint32 `nla:"12,on_no_quorum" json:"OnNoQuorum"`                // ONQ_IO_ERROR, ONQ_SUSPEND_IO
	QuorumMinRedundancy   int32  `nla:"13,quorum_min_redundancy" json:"QuorumMinRedundancy"`
	OnSuspPrimaryOutdated uint32 `nla:"14,on_susp_primary_outdated" json:"OnSuspPrimaryOutdated"`
	DRBD8CompatMode       bool   `nla:"15,drbd8_compat_mode" json:"DRBD8CompatMode"`
	ExplicitDRBD8Compat   bool   `nla:"16,explicit_drbd8_compat" json:"ExplicitDRBD8Compat"`

	// QuorumOffSet is urbd's own. It is true if the configuration says 'quorum off'; see QuorumIsUnset.
	QuorumOffSet bool `nla:"100,quorum_off_set,omitzero" json:"QuorumOffSet"`
}

// Symbolic values of ResourceOpts.Quorum, QOU_*.
const (
	QuorumOff      int32 = 0
	QuorumMajority int32 = 1024
	QuorumAll      int32 = 1025
)

// NetConf is struct net_conf: the net section of a connection.
type NetConf struct {
	SharedSecret        string `nla:"1,shared_secret,sensitive,max=64" json:"SharedSecret"`
	CRAMHMACAlg         string `nla:"2,cram_hmac_alg,max=64" json:"CRAMHMACAlg"`
	IntegrityAlg        string `nla:"3,integrity_alg,max=64" json:"IntegrityAlg"`
	VerifyAlg           string `nla:"4,verify_alg,max=64" json:"VerifyAlg"`
	CSumsAlg            string `nla:"5,csums_alg,max=64" json:"CSumsAlg"`
	WireProtocol        uint32 `nla:"6,wire_protocol" json:"WireProtocol"` // ProtocolA, ProtocolB, ProtocolC
	ConnectInt          uint32 `nla:"7,connect_int" json:"ConnectInt"`     // s
	Timeout             uint32 `nla:"8,timeout" json:"Timeout"`            // 0.1 s
	PingInt             uint32 `nla:"9,ping_int" json:"PingInt"`           // s
	PingTimeo           uint32 `nla:"10,ping_timeo" json:"PingTimeo"`      // 0.1 s
	SndbufSize          uint32 `nla:"11,sndbuf_size" json:"SndbufSize"`    // bytes, 0 is auto
	RcvbufSize          uint32 `nla:"12,rcvbuf_size" json:"RcvbufSize"`    // bytes, 0 is auto
	KOCount             uint32 `nla:"13,ko_count" json:"KOCount"`
	MaxEpochSize        uint32 `nla:"15,max_epoch_size" json:"MaxEpochSize"` // writes
	AfterSB0P           uint32 `nla:"17,after_sb_0p" json:"AfterSB0P"`       // ASB_*
	AfterSB1P           uint32 `nla:"18,after_sb_1p" json:"AfterSB1P"`
	AfterSB2P           uint32 `nla:"19,after_sb_2p" json:"AfterSB2P"`
	RRConflict          uint32 `nla:"20,rr_conflict" json:"RRConflict"`
	OnCongestion        uint32 `nla:"21,on_congestion" json:"OnCongestion"` // OC_*
	CongFill            uint32 `nla:"22,cong_fill" json:"CongFill"`         // sectors
	CongExtents         uint32 `nla:"23,cong_extents" json:"CongExtents"`
	TwoPrimaries        bool   `nla:"24,two_primaries" json:"TwoPrimaries"`
	TCPCork             bool   `nla:"26,tcp_cork" json:"TCPCork"`
	AlwaysASBP          bool   `nla:"27,always_asbp" json:"AlwaysASBP"`
	UseRLE              bool   `nla:"29,use_rle" json:"UseRLE"`
	FencingPolicy       uint32 `nla:"30,fencing_policy" json:"FencingPolicy"` // FencingDontCare ...
	Name                string `nla:"31,name,max=64" json:"Name"`
	CSumsAfterCrashOnly bool   `nla:"33,csums_after_crash_only" json:"CSumsAfterCrashOnly"`
	SockCheckTimeo      uint32 `nla:"34,sock_check_timeo" json:"SockCheckTimeo"` // 0.1 s, 0 is ping_timeo
	TransportName       string `nla:"35,transport_name,invariant,max=64" json:"TransportName"`
	MaxBuffers          uint32 `nla:"36,max_buffers" json:"MaxBuffers"` // pages
	AllowRemoteRead     bool   `nla:"37,allow_remote_read" json:"AllowRemoteRead"`
	TLS                 bool   `nla:"38,tls" json:"TLS"`
	TLSPrivkey          int32  `nla:"39,tls_privkey" json:"TLSPrivkey"` // serials of keys
	TLSCertificate      int32  `nla:"40,tls_certificate" json:"TLSCertificate"`
	TLSKeyring          int32  `nla:"41,tls_keyring" json:"TLSKeyring"`
	LoadBalancePaths    bool   `nla:"42,load_balance_paths,invariant" json:"LoadBalancePaths"`
	RDMACtrlRcvbufSize  uint32 `nla:"43,rdma_ctrl_rcvbuf_size" json:"RDMACtrlRcvbufSize"` // bytes
	RDMACtrlSndbufSize  uint32 `nla:"44,rdma_ctrl_sndbuf_size" json:"RDMACtrlSndbufSize"` // bytes

	// TLSNoSet is urbd's own. It is true if the configuration says 'tls no'; see TLSIsUnset.
	TLSNoSet bool `nla:"100,tls_no_set,omitzero" json:"TLSNoSet"`
	// RequireEncryption is urbd's own. It turns away a peer that does not encrypt.
	RequireEncryption bool `nla:"101,require_encryption,mandatory" json:"RequireEncryption"`
	// Witness is urbd's own. If it is not empty, the peer is a witness at that address, and SharedSecret is the key of the link.
	Witness string `nla:"102,witness,mandatory,max=272" json:"Witness"`
}

// Values of NetConf.WireProtocol, DRBD_PROT_*.
const (
	ProtocolA uint32 = 1
	ProtocolB uint32 = 2
	ProtocolC uint32 = 3
)

// DeviceConf is struct device_conf: what new-minor may say about a device.
type DeviceConf struct {
	MaxBioSize          uint32 `nla:"1,max_bio_size,invariant" json:"MaxBioSize"` // bytes
	IntentionalDiskless bool   `nla:"2,intentional_diskless" json:"IntentionalDiskless"`
	BlockSize           uint32 `nla:"3,block_size" json:"BlockSize"`                   // bytes
	DiscardGranularity  uint32 `nla:"4,discard_granularity" json:"DiscardGranularity"` // bytes, DiscardGranularityUnset
}

// DiscardGranularityUnset is the default of DeviceConf.DiscardGranularity.
const DiscardGranularityUnset = ^uint32(0)

// PeerDeviceConf is struct peer_device_conf: resync options of volume × connection.
type PeerDeviceConf struct {
	ResyncRate               uint32 `nla:"1,resync_rate" json:"ResyncRate"`      // KiB/s
	CPlanAhead               uint32 `nla:"2,c_plan_ahead" json:"CPlanAhead"`     // 0.1 s
	CDelayTarget             uint32 `nla:"3,c_delay_target" json:"CDelayTarget"` // 0.1 s
	CFillTarget              uint32 `nla:"4,c_fill_target" json:"CFillTarget"`   // sectors
	CMaxRate                 uint32 `nla:"5,c_max_rate" json:"CMaxRate"`         // KiB/s, 0 is no limit
	CMinRate                 uint32 `nla:"6,c_min_rate" json:"CMinRate"`         // KiB/s, 0 is never throttle
	Bitmap                   bool   `nla:"7,bitmap" json:"Bitmap"`
	ResyncWithoutReplication bool   `nla:"8,resync_without_replication" json:"ResyncWithoutReplication"`
	PeerTiebreaker           bool   `nla:"9,peer_tiebreaker" json:"PeerTiebreaker"`

	// CMaxRateSet is urbd's own. It is true if the configuration names c-max-rate with its default value.
	CMaxRateSet bool `nla:"100,c_max_rate_set,omitzero" json:"CMaxRateSet"`
}

func (*DiskConf) nest() Nest       { return NestDiskConf }
func (*ResourceOpts) nest() Nest   { return NestResourceOpts }
func (*NetConf) nest() Nest        { return NestNetConf }
func (*DeviceConf) nest() Nest     { return NestDeviceConf }
func (*PeerDeviceConf) nest() Nest { return NestPeerDeviceOpts }
