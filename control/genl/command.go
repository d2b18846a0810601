package genl

import "fmt"

// Command is a message number of the family, DRBD_ADM_* for requests.
type Command uint8

// Requests, dumps and notifications.
const (
	CmdNewMinor          Command = 5
	CmdDelMinor          Command = 6
	CmdNewResource       Command = 7
	CmdDelResource       Command = 8
	CmdResourceOpts      Command = 9
	CmdConnect           Command = 10
	CmdDisconnect        Command = 11
	CmdAttach            Command = 12
	CmdResize            Command = 13
	CmdPrimary           Command = 14
	CmdSecondary         Command = 15
	CmdNewCUUID          Command = 16
	CmdStartOV           Command = 17
	CmdDetach            Command = 18
	CmdInvalidate        Command = 19
	CmdInvalPeer         Command = 20
	CmdPauseSync         Command = 21
	CmdResumeSync        Command = 22
	CmdSuspendIO         Command = 23
	CmdResumeIO          Command = 24
	CmdOutdate           Command = 25
	CmdGetTimeoutType    Command = 26
	CmdDown              Command = 27
	CmdChgDiskOpts       Command = 28
	CmdChgNetOpts        Command = 29
	CmdGetResources      Command = 30
	CmdGetDevices        Command = 31
	CmdGetConnections    Command = 32
	CmdGetPeerDevices    Command = 33
	CmdResourceState     Command = 34
	CmdDeviceState       Command = 35
	CmdConnectionState   Command = 36
	CmdPeerDeviceState   Command = 37
	CmdGetInitialState   Command = 38
	CmdHelperNote        Command = 40
	CmdInitialStateDone  Command = 41
	CmdForgetPeer        Command = 42
	CmdChgPeerDeviceOpts Command = 43
	CmdNewPeer           Command = 44
	CmdNewPath           Command = 45
	CmdDelPeer           Command = 46
	CmdDelPath           Command = 47
	CmdPathState         Command = 48
	CmdRenameResource    Command = 49
	CmdGetPaths          Command = 50

	CmdGetLatencies Command = 128 // urbd's own
	CmdGetFacts     Command = 129 // urbd's own: the five dumps of objects in one, with the facts that explain them
	CmdScrub        Command = 130 // urbd's own: begins or stops a scrub
	CmdGetScrubs    Command = 131 // urbd's own: only ResourceFacts.Scrubs, for a tool that follows a scrub

	CmdConfirmPrimary Command = 132 // urbd's own: CmdGetFacts for a promoter, after a Primary has asked for its leases
	CmdRestore        Command = 133 // urbd's own: notes that a restore begins or is over

	CmdTellService Command = 134 // urbd's own: sends the note of a promoter to the peers
	CmdChecksums   Command = 135 // urbd's own: adds, forgets or removes the checksums of a disk

	CmdHint Command = 136 // urbd's own: the options or the facts of a resource may have changed, so its promoter has to look
)

// Need says what the context of a request must name.
type Need uint8

// Kinds of context.
const (
	NeedNothing    Need = iota
	NeedMinor           // minor in the family header
	NeedResource        // resource_name
	NeedConnection      // resource_name, peer_node_id of an existing peer
	NeedPeerDevice      // resource_name, peer_node_id, volume
	NeedNewPeer         // resource_name, peer_node_id of a peer to be
)

// Kind tells requests from dumps and notifications.
type Kind uint8

// Kinds of message.
const (
	KindChange Kind = iota + 1 // one reply; needs uid 0
	KindQuery                  // one reply; for everybody
	KindDump                   // many replies, NLMSG_DONE; for everybody
	KindNote                   // only ever sent by the daemon
)

type commandInfo struct {
	name string
	kind Kind
	need Need
}

var commands = [...]commandInfo{
	CmdNewMinor:          {"NEW_MINOR", KindChange, NeedResource},
	CmdDelMinor:          {"DEL_MINOR", KindChange, NeedMinor},
	CmdNewResource:       {"NEW_RESOURCE", KindChange, NeedNothing},
	CmdDelResource:       {"DEL_RESOURCE", KindChange, NeedResource},
	CmdResourceOpts:      {"RESOURCE_OPTS", KindChange, NeedResource},
	CmdConnect:           {"CONNECT", KindChange, NeedConnection},
	CmdDisconnect:        {"DISCONNECT", KindChange, NeedConnection},
	CmdAttach:            {"ATTACH", KindChange, NeedMinor},
	CmdResize:            {"RESIZE", KindChange, NeedMinor},
	CmdPrimary:           {"PRIMARY", KindChange, NeedResource},
	CmdSecondary:         {"SECONDARY", KindChange, NeedResource},
	CmdNewCUUID:          {"NEW_C_UUID", KindChange, NeedMinor},
	CmdStartOV:           {"START_OV", KindChange, NeedPeerDevice},
	CmdDetach:            {"DETACH", KindChange, NeedMinor},
	CmdInvalidate:        {"INVALIDATE", KindChange, NeedMinor},
	CmdInvalPeer:         {"INVAL_PEER", KindChange, NeedPeerDevice},
	CmdPauseSync:         {"PAUSE_SYNC", KindChange, NeedPeerDevice},
	CmdResumeSync:        {"RESUME_SYNC", KindChange, NeedPeerDevice},
	CmdSuspendIO:         {"SUSPEND_IO", KindChange, NeedMinor},
	CmdResumeIO:          {"RESUME_IO", KindChange, NeedMinor},
	CmdOutdate:           {"OUTDATE", KindChange, NeedMinor},
	CmdGetTimeoutType:    {"GET_TIMEOUT_TYPE", KindQuery, NeedPeerDevice},
	CmdDown:              {"DOWN", KindChange, NeedResource},
	CmdChgDiskOpts:       {"CHG_DISK_OPTS", KindChange, NeedMinor},
	CmdChgNetOpts:        {"CHG_NET_OPTS", KindChange, NeedConnection},
	CmdGetResources:      {"GET_RESOURCES", KindDump, NeedNothing},
	CmdGetDevices:        {"GET_DEVICES", KindDump, NeedNothing},
	CmdGetConnections:    {"GET_CONNECTIONS", KindDump, NeedNothing},
	CmdGetPeerDevices:    {"GET_PEER_DEVICES", KindDump, NeedNothing},
	CmdResourceState:     {"RESOURCE_STATE", KindNote, NeedNothing},
	CmdDeviceState:       {"DEVICE_STATE", KindNote, NeedNothing},
	CmdConnectionState:   {"CONNECTION_STATE", KindNote, NeedNothing},
	CmdPeerDeviceState:   {"PEER_DEVICE_STATE", KindNote, NeedNothing},
	CmdGetInitialState:   {"GET_INITIAL_STATE", KindDump, NeedNothing},
	CmdHelperNote:        {"HELPER", KindNote, NeedNothing},
	CmdInitialStateDone:  {"INITIAL_STATE_DONE", KindNote, NeedNothing},
	CmdForgetPeer:        {"FORGET_PEER", KindChange, NeedResource},
	CmdChgPeerDeviceOpts: {"CHG_PEER_DEVICE_OPTS", KindChange, NeedPeerDevice},
	CmdNewPeer:           {"NEW_PEER", KindChange, NeedNewPeer},
	CmdNewPath:           {"NEW_PATH", KindChange, NeedConnection},
	CmdDelPeer:           {"DEL_PEER", KindChange, NeedConnection},
	CmdDelPath:           {"DEL_PATH", KindChange, NeedConnection},
	CmdPathState:         {"PATH_STATE", KindNote, NeedNothing},
	CmdRenameResource:    {"RENAME_RESOURCE", KindChange, NeedResource},
	CmdGetPaths:          {"GET_PATHS", KindDump, NeedNothing},
	CmdGetLatencies:      {"GET_LATENCIES", KindDump, NeedNothing},
	CmdGetFacts:          {"GET_FACTS", KindDump, NeedNothing},
	CmdTellService:       {"TELL_SERVICE", KindChange, NeedNothing},
	CmdScrub:             {"SCRUB", KindChange, NeedResource},
	CmdGetScrubs:         {"GET_SCRUBS", KindQuery, NeedResource},
	CmdConfirmPrimary:    {"CONFIRM_PRIMARY", KindDump, NeedNothing},
	CmdRestore:           {"RESTORE", KindChange, NeedResource},
	CmdChecksums:         {"CHECKSUMS", KindChange, NeedMinor},
	CmdHint:              {"HINT", KindNote, NeedNothing},
}

func (c Command) info() commandInfo {
	if int(c) < len(commands) {
		return commands[c]
	}
	return commandInfo{}
}

// Kind returns what sort of message c is, 0 if it is unknown.
func (c Command) Kind() Kind { return c.info().kind }

// Need returns what the context of a request c must name.
func (c Command) Need() Need { return c.info().need }

func (c Command) String() string {
	if n := c.info().name; n != "" {
		return n
	}
	return fmt.Sprintf("command %d", uint8(c))
}
