package main

import (
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/getopt"
)

// A command is a line of drbdsetup's command table.
type command struct {
	name    string
	summary string
	args    []string // The names of the required arguments.
	all     bool     // "all" may stand for the resource, and is meant if it is missing
	flags   []flag   // options that stay in the tool
	run     func(*tool, *call) int

	request     genl.Command // The request that the function change sends.
	options     *genl.OptionSet
	fixed       bool // Options that can be set only at creation are accepted.
	setDefaults bool // The command takes --set-defaults.

	doneWithoutDaemon bool // It may succeed without a daemon (recorded.go).
	hidden            bool
	examples          []string
}

// A flag is an option that is not an attribute of a request.
type flag struct {
	name  string
	short byte
	arg   getopt.Arg
}

var (
	statusFlags = []flag{{"verbose", 'v', getopt.None}, {"statistics", 's', getopt.None}, {"color", 'c', getopt.Optional}, {"json", 'j', getopt.None},
		{"watch", 0, getopt.None}}
	eventsFlags = []flag{{"timestamps", 'T', getopt.None}, {"statistics", 's', getopt.None}, {"now", 'n', getopt.None}, {"poll", 'p', getopt.None},
		{"full", 'f', getopt.None}, {"color", 'c', getopt.Optional}, {"diff", 'i', getopt.Optional}, {"rcvbuf", 0, getopt.Required}}
	showFlags = []flag{{"show-defaults", 'D', getopt.None}, {"json", 'j', getopt.None}}
	waitFlags = []flag{{"wfc-timeout", 't', getopt.Required}, {"degr-wfc-timeout", 'd', getopt.Required},
		{"outdated-wfc-timeout", 'o', getopt.Required}, {"wait-after-sb", 'w', getopt.Optional}}
	forgetFlags = []flag{{"keep-record", 0, getopt.None}, {"only-key", 0, getopt.None}}
	resizeFlags = []flag{{"keep-data", 0, getopt.None}}
	peerOld     = []flag{{"overwrite-data-of-peer", 'o', getopt.None}}
)

// Names of arguments, as usage and xml-help print them.
var (
	resourceArg   = []string{"resource"}
	minorArg      = []string{"minor"}
	peerArgs      = []string{"resource", "peer_node_id"}
	peerVolume    = []string{"resource", "peer_node_id", "volume"}
	pathArgs      = []string{"resource", "peer_node_id", "local-addr", "remote-addr"}
	newMinorArgs  = []string{"resource", "minor", "volume"}
	newResArgs    = []string{"resource", "node_id"}
	attachArgs    = []string{"minor", "lower_dev", "meta_data_dev", "meta_data_index"}
	renameResArgs = []string{"resource", "new_name"}
)

// commands is filled by init because help refers to it.
var commands []command

func init() {
	commands = []command{
		{name: "primary", summary: "Change the role of a node in a resource to primary.",
			args: resourceArg, run: change, request: genl.CmdPrimary, options: genl.RoleOptions, flags: peerOld,
			examples: []string{"primary r0", "primary r0 --force    # the first time, when no replica is UpToDate yet"}},
		{name: "secondary", summary: "Change the role of a node in a resource to secondary.",
			args: resourceArg, run: change, request: genl.CmdSecondary, options: genl.RoleOptions, doneWithoutDaemon: true},
		{name: "attach", summary: "Attach a lower-level device to an existing replicated device.",
			args: attachArgs, run: change, request: genl.CmdAttach, options: genl.DiskOptions, fixed: true,
			examples: []string{"attach 0 /dev/vg/r0 /dev/vg/r0 internal", "attach 0 /dev/vg/r0 /dev/vg/md 0 --on-io-error=detach"}},
		{name: "disk-options", summary: "Change the disk options of an attached lower-level device.",
			args: minorArg, run: change, request: genl.CmdChgDiskOpts, options: genl.DiskOptions, setDefaults: true},
		{name: "detach", summary: "Detach the lower-level device of a replicated device.",
			args: minorArg, run: change, request: genl.CmdDetach, options: genl.DetachOptions, doneWithoutDaemon: true},
		{name: "connect", summary: "Attempt to (re)establish a replication link to a peer host.",
			args: peerArgs, run: change, request: genl.CmdConnect, options: genl.ConnectOptions,
			examples: []string{"connect r0 1", "connect r0 1 --discard-my-data    # on the loser of a split brain"}},
		{name: "new-peer", summary: "Make a peer host known to a resource.",
			args: peerArgs, run: change, request: genl.CmdNewPeer, options: genl.NetOptions, fixed: true,
			examples: []string{"new-peer r0 1 --_name=beta --protocol=C --cram-hmac-alg=sha256 --shared-secret=topsecret"}},
		{name: "del-peer", summary: "Remove a connection to a peer host.",
			args: peerArgs, run: change, request: genl.CmdDelPeer, options: genl.DisconnectOptions},
		{name: "new-path", summary: "Add a path (endpoint address pair) where a peer host should be reachable.",
			args: pathArgs, run: change, request: genl.CmdNewPath,
			examples: []string{"new-path r0 1 ipv4:10.0.0.1:7789 ipv4:10.0.0.2:7789", "new-path r0 1 ipv6:[fd00::1]:7789 ipv6:[fd00::2]:7789"}},
		{name: "del-path", summary: "Remove a path (endpoint address pair) from a connection to a peer host.",
			args: pathArgs, run: change, request: genl.CmdDelPath},
		{name: "net-options", summary: "Change the network options of a connection.",
			args: peerArgs, run: change, request: genl.CmdChgNetOpts, options: genl.NetOptions, setDefaults: true},
		{name: "disconnect", summary: "Unconnect from a peer host.",
			args: peerArgs, run: change, request: genl.CmdDisconnect, options: genl.DisconnectOptions, doneWithoutDaemon: true},
		{name: "resize", summary: "Reexamine the lower-level device sizes to resize a replicated device.",
			args: minorArg, run: change, request: genl.CmdResize, options: genl.ResizeOptions, flags: resizeFlags,
			examples: []string{"resize 0", "resize 0 --size=10G --assume-clean"}},
		{name: "resource-options", summary: "Change the resource options of an existing resource.",
			args: resourceArg, run: change, request: genl.CmdResourceOpts, options: genl.ResourceOptions, setDefaults: true},
		{name: "peer-device-options", summary: "Change peer-device options.",
			args: peerVolume, run: change, request: genl.CmdChgPeerDeviceOpts, options: genl.PeerDeviceOptions, setDefaults: true},
		{name: "new-current-uuid", summary: "Generate a new current UUID.",
			args: minorArg, run: change, request: genl.CmdNewCUUID, options: genl.NewUUIDOptions,
			examples: []string{"new-current-uuid 0 --clear-bitmap    # both disks are known to be equal: no first resync"}},
		{name: "invalidate", summary: "Replace the local data of a volume with that of a peer.",
			args: minorArg, run: change, request: genl.CmdInvalidate, options: genl.InvalidateOptions},
		{name: "invalidate-remote", summary: "Replace a peer's data of a volume with the local data.",
			args: peerVolume, run: change, request: genl.CmdInvalPeer, options: genl.InvalPeerOptions},
		{name: "pause-sync", summary: "Stop resynchronizing between a local and a peer device.",
			args: peerVolume, run: change, request: genl.CmdPauseSync},
		{name: "resume-sync", summary: "Allow resynchronization to resume on a replicated device.",
			args: peerVolume, run: change, request: genl.CmdResumeSync},
		{name: "suspend-io", summary: "Suspend I/O on a replicated device.",
			args: minorArg, run: change, request: genl.CmdSuspendIO, options: genl.SuspendIOOptions},
		{name: "resume-io", summary: "Resume I/O on a replicated device.",
			args: minorArg, run: change, request: genl.CmdResumeIO},
		{name: "outdate", summary: "Mark the data on a lower-level device as outdated.",
			args: minorArg, run: change, request: genl.CmdOutdate},
		{name: "verify", summary: "Verify the data on a lower-level device against a peer device.",
			args: peerVolume, run: verify, request: genl.CmdStartOV, options: genl.VerifyOptions,
			examples: []string{"verify r0 1 0", "verify r0 1 0 --start=1G --stop=2G"}},
		{name: "down", summary: "Take a resource down.",
			args: resourceArg, all: true, run: down, request: genl.CmdDown, doneWithoutDaemon: true},
		{name: "role", summary: "Show the current role of a resource.", args: resourceArg, run: role},
		{name: "peer-role", summary: "Show the current role of a peer.", args: peerArgs, run: peerRole, hidden: true},
		{name: "cstate", summary: "Show the current state of a connection.", args: peerArgs, run: cstate},
		{name: "dstate", summary: "Show the current disk state of a lower-level device.", args: minorArg, run: dstate},
		{name: "show-gi", summary: "Show the data generation identifiers for a device on a particular connection, with explanations.",
			args: peerVolume, run: showGI},
		{name: "get-gi", summary: "Show the data generation identifiers for a device on a particular connection.",
			args: peerVolume, run: getGI},
		{name: "show", summary: "Show the current configuration of a resource, or of all resources.",
			args: resourceArg, all: true, run: show, flags: showFlags,
			examples: []string{"show", "show r0 --show-defaults", "show --json"}},
		{name: "status", summary: "Show the state of a resource, or of all resources.",
			args: resourceArg, all: true, run: status, flags: statusFlags,
			examples: []string{"status", "status r0 --verbose --statistics", "status --json", "status --watch    # until q is pressed"}},
		{name: "proc-drbd", summary: "Show the state as /proc/drbd of DRBD 8.4 does, for programs that read it.", run: procDRBD,
			examples: []string{"proc-drbd"}},
		{name: "check-resize", summary: "Remember the current size of a lower-level device.", args: minorArg, run: checkResize},
		{name: "events2", summary: "Show the current state and all state changes of a resource, or of all resources.",
			args: resourceArg, all: true, run: events2, flags: eventsFlags,
			examples: []string{"events2", "events2 r0 --timestamps --statistics", "events2 --now"}},
		{name: "wait-sync-volume", summary: "Wait until resync finished on a volume.", args: peerVolume, run: waitSync, flags: waitFlags},
		{name: "wait-sync-connection", summary: "Wait until resync finished on all volumes of a connection.",
			args: peerArgs, run: waitSync, flags: waitFlags},
		{name: "wait-sync-resource", summary: "Wait until resync finished on all volumes.", args: resourceArg, run: waitSync, flags: waitFlags},
		{name: "wait-connect-volume", summary: "Wait until a device on a peer is visible.", args: peerVolume, run: waitConnect, flags: waitFlags},
		{name: "wait-connect-connection", summary: "Wait until all peer volumes of connection are visible.",
			args: peerArgs, run: waitConnect, flags: waitFlags},
		{name: "wait-connect-resource", summary: "Wait until all connections are establised.",
			args: resourceArg, run: waitConnect, flags: waitFlags},
		{name: "new-resource", summary: "Create a new resource.",
			args: newResArgs, run: change, request: genl.CmdNewResource, options: genl.ResourceOptions,
			examples: []string{"new-resource r0 0 --quorum=majority"}},
		{name: "new-minor", summary: "Create a new replicated device within a resource.",
			args: newMinorArgs, run: newMinor, request: genl.CmdNewMinor, options: genl.DeviceOptions, fixed: true,
			examples: []string{"new-minor r0 0 0", "new-minor r0 0 0 --diskless"}},
		{name: "del-minor", summary: "Remove a replicated device.", args: minorArg, run: change, request: genl.CmdDelMinor},
		{name: "del-resource", summary: "Remove a resource.", args: resourceArg, run: change, request: genl.CmdDelResource},
		{name: "forget-peer", summary: "Completely remove any reference to a unconnected peer from meta-data.",
			args: peerArgs, run: change, request: genl.CmdForgetPeer, flags: forgetFlags},
		{name: "rename-resource", summary: "Rename a resource.", args: renameResArgs, run: change, request: genl.CmdRenameResource},
		{name: "udev", summary: "Show the names that udev gives a device.", args: minorArg, run: udev, hidden: true},
	}
}

func findCommand(name string) *command {
	for i := range commands {
		if commands[i].name == name {
			return &commands[i]
		}
	}
	return nil
}

// optionList returns the options of the command that are attributes.
func (c *command) optionList() []genl.Option {
	if c.options == nil {
		return nil
	}
	var out []genl.Option
	for _, o := range c.options.Options {
		if !o.Fixed || c.fixed {
			out = append(out, o)
		}
	}
	return out
}
