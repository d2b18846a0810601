package genl

import "fmt"

// Nest is the number of a top-level attribute, DRBD_NLA_*.
type Nest uint16

// Top-level attributes.
const (
	NestCfgReply             Nest = 1
	NestCfgContext           Nest = 2
	NestDiskConf             Nest = 3
	NestResourceOpts         Nest = 4
	NestNetConf              Nest = 5
	NestSetRoleParms         Nest = 6
	NestResizeParms          Nest = 7
	NestStartOVParms         Nest = 9
	NestNewCUUIDParms        Nest = 10
	NestTimeoutParms         Nest = 11
	NestDisconnectParms      Nest = 12
	NestDetachParms          Nest = 13
	NestDeviceConf           Nest = 14
	NestResourceInfo         Nest = 15
	NestDeviceInfo           Nest = 16
	NestConnectionInfo       Nest = 17
	NestPeerDeviceInfo       Nest = 18
	NestResourceStatistics   Nest = 19
	NestDeviceStatistics     Nest = 20
	NestConnectionStatistics Nest = 21
	NestPeerDeviceStatistics Nest = 22
	NestNotificationHeader   Nest = 23
	NestHelper               Nest = 24
	NestInvalidateParms      Nest = 25
	NestForgetPeerParms      Nest = 26
	NestPeerDeviceOpts       Nest = 27
	NestPathParms            Nest = 28
	NestConnectParms         Nest = 29
	NestPathInfo             Nest = 30
	NestRenameResourceParms  Nest = 31
	NestRenameResourceInfo   Nest = 32
	NestInvalPeerParms       Nest = 33
	NestSuspendIOParms       Nest = 34

	// urbd's own.
	NestDeviceLatency     Nest = 64
	NestPeerDeviceLatency Nest = 65
	NestResourceFacts     Nest = 66
	NestDeviceFacts       Nest = 67
	NestConnectionFacts   Nest = 68
	NestPeerDeviceFacts   Nest = 69
	NestScrubParms        Nest = 70
	NestRestoreParms      Nest = 71
	NestServiceParms      Nest = 72
	NestChecksumsParms    Nest = 73
)

var nestNames = [...]string{
	NestCfgReply:             "drbd_cfg_reply",
	NestCfgContext:           "drbd_cfg_context",
	NestDiskConf:             "disk_conf",
	NestResourceOpts:         "res_opts",
	NestNetConf:              "net_conf",
	NestSetRoleParms:         "set_role_parms",
	NestResizeParms:          "resize_parms",
	NestStartOVParms:         "start_ov_parms",
	NestNewCUUIDParms:        "new_c_uuid_parms",
	NestTimeoutParms:         "timeout_parms",
	NestDisconnectParms:      "disconnect_parms",
	NestDetachParms:          "detach_parms",
	NestDeviceConf:           "device_conf",
	NestResourceInfo:         "resource_info",
	NestDeviceInfo:           "device_info",
	NestConnectionInfo:       "connection_info",
	NestPeerDeviceInfo:       "peer_device_info",
	NestResourceStatistics:   "resource_statistics",
	NestDeviceStatistics:     "device_statistics",
	NestConnectionStatistics: "connection_statistics",
	NestPeerDeviceStatistics: "peer_device_statistics",
	NestNotificationHeader:   "drbd_notification_header",
	NestHelper:               "drbd_helper_info",
	NestInvalidateParms:      "invalidate_parms",
	NestForgetPeerParms:      "forget_peer_parms",
	NestPeerDeviceOpts:       "peer_device_conf",
	NestPathParms:            "path_parms",
	NestConnectParms:         "connect_parms",
	NestPathInfo:             "drbd_path_info",
	NestRenameResourceParms:  "rename_resource_parms",
	NestRenameResourceInfo:   "rename_resource_info",
	NestInvalPeerParms:       "invalidate_peer_parms",
	NestSuspendIOParms:       "suspend_io_parms",
	NestDeviceLatency:        "device_latency",
	NestPeerDeviceLatency:    "peer_device_latency",
	NestResourceFacts:        "resource_facts",
	NestDeviceFacts:          "device_facts",
	NestConnectionFacts:      "connection_facts",
	NestPeerDeviceFacts:      "peer_device_facts",
	NestScrubParms:           "scrub_parms",
	NestRestoreParms:         "restore_parms",
	NestServiceParms:         "service_parms",
	NestChecksumsParms:       "checksums_parms",
}

func (n Nest) known() bool { return int(n) < len(nestNames) && nestNames[n] != "" }

func (n Nest) String() string {
	if n.known() {
		return nestNames[n]
	}
	return fmt.Sprintf("number %d", uint16(n))
}
