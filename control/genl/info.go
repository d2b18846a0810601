package genl

// ResourceInfo is struct resource_info.
type ResourceInfo struct {
	Role       Role `nla:"1,res_role" json:"Role"`
	Susp       bool `nla:"2,res_susp" json:"Susp"` // by the user
	SuspNoD    bool `nla:"3,res_susp_nod" json:"SuspNoD"`
	SuspFen    bool `nla:"4,res_susp_fen" json:"SuspFen"`
	SuspQuorum bool `nla:"5,res_susp_quorum" json:"SuspQuorum"`
	FailIO     bool `nla:"6,res_fail_io" json:"FailIO"` // force-io-failures
}

// DeviceInfo is struct device_info.
type DeviceInfo struct {
	DiskState           Disk   `nla:"1,dev_disk_state" json:"DiskState"`
	IntentionalDiskless bool   `nla:"2,is_intentional_diskless" json:"IntentionalDiskless"`
	HasQuorum           bool   `nla:"3,dev_has_quorum" json:"HasQuorum"`
	BackingDevPath      string `nla:"4,backing_dev_path,max=128" json:"BackingDevPath"` // "none" if there is no disk
	IsOpen              bool   `nla:"5,dev_is_open" json:"IsOpen"`
}

// ConnectionInfo is struct connection_info.
type ConnectionInfo struct {
	State Conn `nla:"1,conn_connection_state" json:"State"`
	Role  Role `nla:"2,conn_role" json:"Role"` // of the peer
}

// PeerDeviceInfo is struct peer_device_info.
type PeerDeviceInfo struct {
	ReplState               Repl   `nla:"1,peer_repl_state" json:"ReplState"`
	DiskState               Disk   `nla:"2,peer_disk_state" json:"DiskState"`
	SuspUser                uint32 `nla:"3,peer_resync_susp_user" json:"SuspUser"`
	SuspPeer                uint32 `nla:"4,peer_resync_susp_peer" json:"SuspPeer"`
	SuspDependency          uint32 `nla:"5,peer_resync_susp_dependency" json:"SuspDependency"`
	PeerIntentionalDiskless bool   `nla:"6,peer_is_intentional_diskless" json:"PeerIntentionalDiskless"`
	SuspMaxParallel         uint32 `nla:"7,peer_resync_susp_max_parallel" json:"SuspMaxParallel"`
}

// ResourceStatistics is struct resource_statistics.
type ResourceStatistics struct {
	WriteOrdering uint32 `nla:"1,res_stat_write_ordering" json:"WriteOrdering"` // index into WriteOrderings
}

// WriteOrderings are the names of enum write_ordering_e.
var WriteOrderings = []string{"none", "drain", "flush", "barrier"}

// HistoryUUIDs is the number of history slots that DRBD 9's meta data keep.
const HistoryUUIDs = 32

// DeviceStatistics is struct device_statistics. Sizes and amounts are in sectors.
type DeviceStatistics struct {
	Size            uint64               `nla:"1,dev_size" json:"Size"`
	Read            uint64               `nla:"2,dev_read" json:"Read"`
	Write           uint64               `nla:"3,dev_write" json:"Write"`
	ALWrites        uint64               `nla:"4,dev_al_writes" json:"ALWrites"`
	BMWrites        uint64               `nla:"5,dev_bm_writes" json:"BMWrites"`
	UpperPending    uint32               `nla:"6,dev_upper_pending" json:"UpperPending"`
	LowerPending    uint32               `nla:"7,dev_lower_pending" json:"LowerPending"`
	UpperBlocked    bool                 `nla:"8,dev_upper_blocked" json:"UpperBlocked"`
	LowerBlocked    bool                 `nla:"9,dev_lower_blocked" json:"LowerBlocked"`
	ALSuspended     bool                 `nla:"10,dev_al_suspended" json:"ALSuspended"`
	ExposedDataUUID uint64               `nla:"11,dev_exposed_data_uuid" json:"ExposedDataUUID"`
	CurrentUUID     uint64               `nla:"12,dev_current_uuid" json:"CurrentUUID"`
	DiskFlags       uint32               `nla:"13,dev_disk_flags" json:"DiskFlags"` // MDF_*
	HistoryUUIDs    [HistoryUUIDs]uint64 `nla:"14,history_uuids" json:"HistoryUUIDs"`

	// Socket is the path of a volume that is served by NBD. It is urbd's own.
	Socket string `nla:"64,dev_socket,max=128" json:"Socket"`
	// RefusedWrites counts the writes that a Secondary has refused. It is urbd's own.
	RefusedWrites uint64 `nla:"65,dev_refused_writes" json:"RefusedWrites"`
	// Guarantee says which guarantees the volume has: "urbd", "drbd" or "none". NoRecord says why it is "drbd". Both
	// are urbd's own.
	Guarantee string `nla:"66,dev_promise,max=16" json:"Promise"`
	NoRecord  string `nla:"67,dev_no_record,max=128" json:"NoRecord"`
}

// ConnectionStatistics is struct connection_statistics.
type ConnectionStatistics struct {
	Congested  bool   `nla:"1,conn_congested" json:"Congested"`
	APInFlight uint64 `nla:"2,ap_in_flight" json:"APInFlight"` // sectors
	RSInFlight uint64 `nla:"3,rs_in_flight" json:"RSInFlight"` // sectors

	// Why is the last reason why the connection is not up, and what to do. It is urbd's own.
	Why string `nla:"64,conn_why,max=512" json:"Why"`
	// CertificateExpires is when the first certificate ends that the next TLS handshake needs, in
	// seconds since 1970; 0 without TLS, or if it is not known. It is urbd's own.
	CertificateExpires uint64 `nla:"65,conn_certificate_expires" json:"CertificateExpires"`
	// TLSWarning is what an administrator has to see to, such as that date if it is near. It is urbd's own.
	TLSWarning string `nla:"66,conn_tls_warning,max=512" json:"TLSWarning"`
	// Encrypted says that the connection is up and encrypted, with certificates or without. It is urbd's own.
	Encrypted bool `nla:"67,conn_encrypted,omitzero" json:"Encrypted"`
}

// PeerDeviceStatistics is struct peer_device_statistics. Amounts are in sectors.
type PeerDeviceStatistics struct {
	Received      uint64 `nla:"1,peer_dev_received" json:"Received"`
	Sent          uint64 `nla:"2,peer_dev_sent" json:"Sent"`
	Pending       uint32 `nla:"3,peer_dev_pending" json:"Pending"`
	Unacked       uint32 `nla:"4,peer_dev_unacked" json:"Unacked"`
	OutOfSync     uint64 `nla:"5,peer_dev_out_of_sync" json:"OutOfSync"`
	ResyncFailed  uint64 `nla:"6,peer_dev_resync_failed" json:"ResyncFailed"`
	BitmapUUID    uint64 `nla:"7,peer_dev_bitmap_uuid" json:"BitmapUUID"`
	Flags         uint32 `nla:"9,peer_dev_flags" json:"Flags"`       // MDF_PEER_*
	RSTotal       uint64 `nla:"10,peer_dev_rs_total" json:"RSTotal"` // RSNoDetails: a resync without details
	OVStartSector uint64 `nla:"11,peer_dev_ov_start_sector" json:"OVStartSector"`
	OVStopSector  uint64 `nla:"12,peer_dev_ov_stop_sector" json:"OVStopSector"`
	OVPosition    uint64 `nla:"13,peer_dev_ov_position" json:"OVPosition"`
	OVLeft        uint64 `nla:"14,peer_dev_ov_left" json:"OVLeft"`
	OVSkipped     uint64 `nla:"15,peer_dev_ov_skipped" json:"OVSkipped"`
	RSSameCsum    uint64 `nla:"16,peer_dev_rs_same_csum" json:"RSSameCsum"`
	RSDtStartMs   uint64 `nla:"17,peer_dev_rs_dt_start_ms" json:"RSDtStartMs"`
	RSPausedMs    uint64 `nla:"18,peer_dev_rs_paused_ms" json:"RSPausedMs"`
	RSDt0Ms       uint64 `nla:"19,peer_dev_rs_dt0_ms" json:"RSDt0Ms"`
	RSDb0Sectors  uint64 `nla:"20,peer_dev_rs_db0_sectors" json:"RSDb0Sectors"`
	RSDt1Ms       uint64 `nla:"21,peer_dev_rs_dt1_ms" json:"RSDt1Ms"`
	RSDb1Sectors  uint64 `nla:"22,peer_dev_rs_db1_sectors" json:"RSDb1Sectors"`
	RSCSyncRate   uint32 `nla:"23,peer_dev_rs_c_sync_rate" json:"RSCSyncRate"` // KiB/s
	UUIDFlags     uint64 `nla:"24,peer_dev_uuid_flags" json:"UUIDFlags"`       // UUIDFlagStable

	// QuorumWithoutUs is what becomes of a Primary's quorum if this node leaves it in order: QuorumKept, QuorumLost, or ""
	// if the peer does not say. It is urbd's own.
	QuorumWithoutUs string `nla:"64,peer_dev_quorum_without_us,max=8" json:"QuorumWithoutUs"`
	// StillCounts says that this node is Primary and shows the absent disk as Outdated, but still counts it as a
	// missing vote. It is urbd's own.
	StillCounts bool `nla:"65,peer_dev_still_counts,omitzero" json:"StillCounts"`
	// Found is how many sectors a verify has found to differ. OnlyFound is how many sectors of OutOfSync are there for
	// that reason alone, so that no resync owes them. FoundIsExposed says that the resync after a crash may copy some
	// of Found. These are urbd's own too.
	Found          uint64 `nla:"66,peer_dev_found,omitzero" json:"Found"`
	OnlyFound      uint64 `nla:"67,peer_dev_only_found,omitzero" json:"OnlyFound"`
	FoundIsExposed bool   `nla:"68,peer_dev_found_is_exposed,omitzero" json:"FoundIsExposed"`
	// FirstFound and FirstFoundSize are the first run of Found, in sectors.
	FirstFound     uint64 `nla:"69,peer_dev_first_found,omitzero" json:"FirstFound"`
	FirstFoundSize uint64 `nla:"70,peer_dev_first_found_size,omitzero" json:"FirstFoundSize"`
}

// Owed returns how many sectors the next resync copies.
func (s *PeerDeviceStatistics) Owed() uint64 { return s.OutOfSync - min(s.OutOfSync, s.OnlyFound) }

// The values of PeerDeviceStatistics.QuorumWithoutUs.
const (
	QuorumKept = "kept"
	QuorumLost = "lost"
)

// RSNoDetails in PeerDeviceStatistics.RSTotal says that a resync runs whose
// progress is not known.
const RSNoDetails = ^uint64(0)

// UUIDFlagStable is UUID_FLAG_STABLE: the peer's data do not wait for a resync.
const UUIDFlagStable uint64 = 4

// Flags of a device and of a peer slot in the meta data.
const (
	MDFConsistent        uint32 = 1 << 0
	MDFPrimaryInd        uint32 = 1 << 1
	MDFWasUpToDate       uint32 = 1 << 4
	MDFCrashedPrimary    uint32 = 1 << 6
	MDFALClean           uint32 = 1 << 7
	MDFALDisabled        uint32 = 1 << 8
	MDFPrimaryLostQuorum uint32 = 1 << 9

	MDFPeerConnected  uint32 = 1 << 0
	MDFPeerOutdated   uint32 = 1 << 1
	MDFPeerFencing    uint32 = 1 << 2
	MDFPeerFullSync   uint32 = 1 << 3
	MDFPeerDeviceSeen uint32 = 1 << 4
)

// NotificationHeader is struct drbd_notification_header.
type NotificationHeader struct {
	Type Notification `nla:"1,nh_type"`
	// LastSeq is urbd's own: in INITIAL_STATE_DONE, the sequence number of the
	// last multicast that the dump already includes.
	LastSeq uint32 `nla:"2,nh_last_seq"`
	// Transient is urbd's own: the next batch of this resource follows at once, and no
	// command could have found the resource in the state that this batch leads to.
	Transient bool `nla:"64,nh_transient"`
	// Lost is urbd's own: the daemon has dropped changes of this resource before this batch.
	// The batch still leads to a state that the resource was in.
	Lost bool `nla:"65,nh_lost"`
}

// Notification says what happened to an object, enum drbd_notification_type.
type Notification uint32

// Notification types. More of the same batch follow while NotifyContinues is set.
const (
	NotifyExists    Notification = 0
	NotifyCreate    Notification = 1
	NotifyChange    Notification = 2
	NotifyDestroy   Notification = 3
	NotifyCall      Notification = 4
	NotifyResponse  Notification = 5
	NotifyRename    Notification = 6
	NotifyContinues Notification = 0x8000
)

var notificationNames = []string{"exists", "create", "change", "destroy", "call", "response", "rename"}

// String returns the word of events2.
func (n Notification) String() string { return nameOf(notificationNames, n&^NotifyContinues) }

// HelperInfo is struct drbd_helper_info.
type HelperInfo struct {
	Name   string `nla:"1,helper_name,max=32"`
	Status uint32 `nla:"2,helper_status"` // as wait(2) gives it
}

// PathInfo is struct drbd_path_info.
type PathInfo struct {
	Established bool `nla:"1,path_established"`
}

// RenameResourceInfo is struct rename_resource_info.
type RenameResourceInfo struct {
	NewName string `nla:"1,res_new_name,max=128"`
}

func (*ResourceInfo) nest() Nest         { return NestResourceInfo }
func (*DeviceInfo) nest() Nest           { return NestDeviceInfo }
func (*ConnectionInfo) nest() Nest       { return NestConnectionInfo }
func (*PeerDeviceInfo) nest() Nest       { return NestPeerDeviceInfo }
func (*ResourceStatistics) nest() Nest   { return NestResourceStatistics }
func (*DeviceStatistics) nest() Nest     { return NestDeviceStatistics }
func (*ConnectionStatistics) nest() Nest { return NestConnectionStatistics }
func (*PeerDeviceStatistics) nest() Nest { return NestPeerDeviceStatistics }
func (*NotificationHeader) nest() Nest   { return NestNotificationHeader }
func (*HelperInfo) nest() Nest           { return NestHelper }
func (*PathInfo) nest() Nest             { return NestPathInfo }
func (*RenameResourceInfo) nest() Nest   { return NestRenameResourceInfo }
