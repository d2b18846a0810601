package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
	"github.com/urbd/urbd/replication/state"
)

// This file has the advice that urbdsetup prints below DRBD's line about a refusal, and that tells the user what to do
// next. Under the name drbdsetup it is left out.

// nextSteps has, for each refusal, the cause in plain words and the next step. It is printed below
// DRBD's line unless the daemon, which knows more, has named a command itself. RESOURCE stands for
// the resource, and VOLUME for the volume as urbdadm takes it.
var nextSteps = map[genl.RetCode]string{
	genl.ErrLocalAddr:           "Another resource or program uses this address and port. Find it with 'ss -ltnp', or choose another port.",
	genl.ErrPeerAddr:            "Another connection leads to this address and port. Give each resource a port of its own: 'urbdadm dump' shows them.",
	genl.ErrLocalAndPeerAddr:    "Two connections have the same pair of addresses. Give each resource a port of its own: 'urbdadm dump' shows them.",
	genl.ErrPathCollision:       "Two connections could not be told apart when a peer calls. Give one of them another port: 'urbdadm dump' shows them.",
	genl.ErrOpenDisk:            "Check that the disk exists, and that it is not mounted or used by another resource: lsblk $(urbdadm sh-ll-dev VOLUME)",
	genl.ErrOpenMDDisk:          "Check that the meta disk exists and is not in use: lsblk $(urbdadm sh-md-dev VOLUME)",
	genl.ErrDiskNotBdev:         "The option 'disk' must name a block device. 'losetup' makes one of a file.",
	genl.ErrMDNotBdev:           "The option 'meta-disk' must name a block device, or be 'internal'.",
	genl.ErrDiskTooSmall:        "Grow the lower disk, or lower the option 'size'. Then: urbdadm adjust RESOURCE",
	genl.ErrMDDiskTooSmall:      "Meta data need about 32 KiB for each GiB of data and each peer, and 1 MiB more. Grow the meta disk, then: urbdadm adjust RESOURCE",
	genl.ErrBdclaimDisk:         "Something else uses the disk: a mount, LVM, or another resource. 'lsblk' shows it. Release the disk, then: urbdadm up RESOURCE",
	genl.ErrBdclaimMDDisk:       "Something else uses the meta disk: a mount, LVM, or another resource. 'lsblk' shows it. Release the disk, then: urbdadm up RESOURCE",
	genl.ErrMDIdxInvalid:        "Correct the option 'meta-disk': it is 'internal', or names another device than 'disk' does.",
	genl.ErrIOMDDisk:            "The disk with the meta data cannot be read or written. 'dmesg' shows its errors.",
	genl.ErrMDInvalid:           "The disk has no meta data. Check that it is the right disk. If it is new: urbdadm create-md VOLUME, then: urbdadm up RESOURCE",
	genl.ErrMDUnclean:           "The node crashed while the volume was in use. 'urbdadm attach VOLUME' applies the activity log and attaches the disk.",
	genl.ErrAuthAlg:             unknownAlgorithm("cram-hmac-alg"),
	genl.ErrAuthAlgND:           unknownAlgorithm("cram-hmac-alg"),
	genl.ErrIntegrityAlg:        unknownAlgorithm("data-integrity-alg"),
	genl.ErrIntegrityAlgND:      unknownAlgorithm("data-integrity-alg"),
	genl.ErrCSumsAlg:            unknownAlgorithm("csums-alg"),
	genl.ErrCSumsAlgND:          unknownAlgorithm("csums-alg"),
	genl.ErrVerifyAlg:           unknownAlgorithm("verify-alg"),
	genl.ErrVerifyAlgND:         unknownAlgorithm("verify-alg"),
	genl.ErrNoMem:               "That is DRBD's wording: the daemon could not get memory, or is not allowed to use io_uring. Check the machine: urbdadm doctor",
	genl.ErrNoMemBitmap:         "That is DRBD's wording: the daemon could not get memory for the bitmap, 32 KiB for each GiB and each slot. Check the machine: urbdadm doctor",
	genl.ErrDiscardImpossible:   "A Primary cannot give up its data. Demote it first: urbdadm secondary RESOURCE",
	genl.ErrDiskConfigured:      "The volume has a disk already. To change it, first run: urbdadm detach VOLUME",
	genl.ErrNetConfigured:       "The connection is up, or is being tried already. See its state: urbdadm health RESOURCE",
	genl.ErrMandatoryTag:        otherRelease,
	genl.ErrPacketNr:            otherRelease,
	genl.ErrMinorInvalid:        "No volume that is up has this minor. 'urbdadm status' lists those that are, and 'urbdadm up' brings a resource up.",
	genl.ErrIntr:                "The command was interrupted. See how far it got with 'urbdadm health RESOURCE', and repeat it.",
	genl.ErrResizeResync:        "Wait for the end of the resync with 'urbdadm wait-sync RESOURCE', and repeat the command.",
	genl.ErrNoPrimary:           "Promote one node with 'urbdadm primary RESOURCE', and repeat the command.",
	genl.ErrResyncAfter:         "The option resync-after names a volume that is not up. Bring that one up first, or correct the option.",
	genl.ErrResyncAfterCycle:    "The options resync-after of several volumes wait for each other. Remove one of them: 'urbdadm dump' shows them.",
	genl.ErrPauseIsSet:          "The resync is paused already. To let it go on: urbdadm resume-sync RESOURCE",
	genl.ErrPauseIsClear:        "No administrator has paused the resync on this node. See what it waits for: urbdadm health RESOURCE",
	genl.ErrPicAfterDep:         "The resync goes on by itself when the one that it waits for has ended. See that one: urbdadm health",
	genl.ErrPicPeerDep:          "Run on the peer: urbdadm resume-sync RESOURCE",
	genl.ErrNoDisk:              needsDisk,
	genl.ErrNotProtoC:           "Two Primaries need 'protocol C;' in the net section on both nodes. Then: urbdadm adjust RESOURCE",
	genl.ErrCPUMaskParse:        "The option cpu-mask is a hexadecimal number with a bit for each CPU that 'lscpu' lists.",
	genl.ErrCSumsResyncRunning:  "Wait for the end of the resync with 'urbdadm wait-sync RESOURCE', and repeat the command.",
	genl.ErrVerifyRunning:       "Wait for the end of the verify with 'urbdadm wait-sync RESOURCE', and repeat the command.",
	genl.ErrDataNotCurrent:      "The disk has older data than those that applications have seen; the daemon's log has both (journalctl -u urbd). Attach the right disk, or first run: urbdadm secondary RESOURCE",
	genl.ErrConnected:           "The step is not possible while a peer is connected or looked for. Disconnect first: urbdadm disconnect RESOURCE",
	genl.ErrPerm:                "The daemon lacks a right that it needs. Check the machine: urbdadm doctor",
	genl.ErrNeedAPV93:           oldPeer,
	genl.ErrNeedAPV100:          oldPeer,
	genl.ErrAPVTooLow:           oldPeer,
	genl.ErrStonithAndProtA:     "Set 'protocol C;', or choose 'fencing resource-only;'. Then: urbdadm adjust RESOURCE",
	genl.ErrCongNotProtoA:       "Set 'protocol A;', or remove on-congestion. Then: urbdadm adjust RESOURCE",
	genl.ErrResInUse:            "The resource still has volumes or connections. Remove all of it: urbdadm down RESOURCE",
	genl.ErrMinorConfigured:     "The volume still has a disk or a connection. Remove it from the configuration, then: urbdadm adjust RESOURCE",
	genl.ErrMinorOrVolumeExists: "Each volume needs a minor of its own on this node. 'urbdadm status --verbose' shows those that are taken.",
	genl.ErrInvalidRequest:      "If that does not say what to do, compare the configuration with what runs: urbdadm --dry-run adjust RESOURCE",
	genl.ErrNeedAllowTwoPri:     "Demote one of the two Primaries first: urbdadm secondary RESOURCE",
	genl.ErrMDLayoutConnected:   "Connect all peers first: urbdadm connect RESOURCE",
	genl.ErrMDLayoutTooBig:      "Choose smaller values of --al-stripes and --al-stripe-size-kB.",
	genl.ErrMDLayoutTooSmall:    "Choose --al-stripes and --al-stripe-size-kB so that their product is at least 32.",
	genl.ErrMDLayoutNoFit:       "Grow the disk that has the meta data, or choose smaller values of --al-stripes and --al-stripe-size-kB.",
	genl.ErrImplicitShrink:      "A disk is smaller than the volume; the daemon's log has the sizes (journalctl -u urbd). Grow that disk, or shrink the file system and then run: urbdadm resize --size=SIZE VOLUME",
	genl.ErrInvalidPeerNodeID:   "Each node needs a node-id of its own, from 0 to 31. Check them: urbdadm dump RESOURCE",
	genl.ErrCreateTransport:     "urbd loads no modules, and connects by TCP only. Remove the option 'transport', then: urbdadm adjust RESOURCE",
	genl.ErrAlreadyExists:       "It is there already. To bring what runs in line with the configuration: urbdadm adjust RESOURCE",

	genl.SSTwoPrimaries:        otherPrimary,
	genl.SSOVolPeerPri:         otherPrimary,
	genl.SSNoUpToDateDisk:      "The step needs a node with good data in reach. See which one has them, and what to do if none has: urbdadm health RESOURCE",
	genl.SSNoLocalDisk:         needsDisk,
	genl.SSIsDiskless:          needsDisk,
	genl.SSNoRemoteDisk:        "The peer has no disk. Run there: urbdadm attach RESOURCE",
	genl.SSConnectedOutdates:   "A disk that gets all writes is not outdated. Disconnect first: urbdadm disconnect RESOURCE",
	genl.SSPrimaryNOP:          "A lost peer may have gone on alone. Connect it, or make sure that it is off and run: urbdadm primary --force RESOURCE",
	genl.SSResyncRunning:       "Wait for its end with 'urbdadm wait-sync RESOURCE', and repeat the command.",
	genl.SSAlreadyStandalone:   "It is disconnected already. To connect: urbdadm connect RESOURCE",
	genl.SSCWFailedByPeer:      "Run 'urbdadm health RESOURCE' on the peers. Their logs have the reason: journalctl -u urbd",
	genl.SSDeviceInUse:         "Unmount the volume, or stop the programs that use it. 'urbdadm health RESOURCE' names them.",
	genl.SSNoNetConfig:         "The resource has no connection yet. Set up what the configuration says: urbdadm adjust RESOURCE",
	genl.SSNoVerifyAlg:         "Write 'net { verify-alg sha256; }' into the resource on both nodes, then run on both: urbdadm adjust RESOURCE",
	genl.SSNeedConnection:      "The peer is not connected. See why: urbdadm health RESOURCE",
	genl.SSLowerThanOutdated:   "The disk is Inconsistent or detached. Only a detached disk needs to be outdated, which 'urbdadm outdate RESOURCE' does. See its state: urbdadm health RESOURCE",
	genl.SSNotSupported:        "A peer cannot take part in this step. See the state of each: urbdadm health RESOURCE",
	genl.SSInTransientState:    "Another change of state has not ended. See what it waits for with 'urbdadm health RESOURCE', and repeat the command.",
	genl.SSConcurrentStChg:     "Another node changed the state at the same time. Repeat the command.",
	genl.SSInterrupted:         "The step was not completed. See the state with 'urbdadm health RESOURCE', and repeat the command.",
	genl.SSPrimaryReader:       "A program on another node has the volume open for reading. 'urbdadm health RESOURCE' on that node names it.",
	genl.SSTimeout:             "A disk or a peer did not answer in time. See which one: urbdadm health RESOURCE",
	genl.SSWeaklyConnected:     "Another node is Primary and has no connection to this one. Connect the two, or run there: urbdadm secondary RESOURCE",
	genl.SSNoQuorum:            "Too few nodes are connected. See which are missing: urbdadm health RESOURCE",
	genl.SSAttachNoBitmap:      "The peers are configured to expect no disk here. Give them the new configuration, and run there: urbdadm adjust RESOURCE",
	genl.SSHandshakeDisconnect: "The nodes could not agree on their data. See why: urbdadm health RESOURCE",
	genl.SSHandshakeRetry:      "The nodes are still connecting. Repeat the command after: urbdadm wait-connect RESOURCE",
}

const (
	otherRelease = "The tools and the daemon are of different releases. Have the installed daemon take over: urbd upgrade"
	needsDisk    = "The volume has no disk on this node. Run the command on a node that has one, or first: urbdadm attach VOLUME"
	oldPeer      = "The peer's protocol is too old for this. Upgrade the peer, or make the change after: urbdadm disconnect RESOURCE"
	otherPrimary = "Another node is Primary; 'urbdadm health RESOURCE' names it. Run there first: urbdadm secondary RESOURCE"
)

func unknownAlgorithm(option string) string {
	return fmt.Sprintf("The daemon has its own algorithms, and loads no modules. Choose a known one, such as '%s sha256;', then: urbdadm adjust RESOURCE", option)
}

// underDRBDName reports whether the tool was called as drbdsetup. It then keeps to DRBD's words,
// because the programs that call it so may match them.
func (t *tool) underDRBDName() bool { return strings.HasPrefix(t.name, "drbd") }

// advise prints a next step below a refusal.
func (t *tool) advise(text string) {
	if !t.underDRBDName() {
		fmt.Fprintln(t.err, text)
	}
}

// refuse prints a refusal of the tool itself, and returns code.
func (t *tool) refuse(code int, why *refusal.Error) int {
	fmt.Fprintln(t.err, why)
	t.advise(why.NextStep())
	return code
}

// noResource refuses a question about a resource that is not up.
func (t *tool) noResource(name string) int {
	var up []string
	if !calledByUrbdadm() && !t.underDRBDName() { // Programs ask often, and get no advice.
		if all, err := client.Load(t.client, ""); err == nil { // Without the list the advice still holds.
			for i := range all.Resources {
				up = append(up, all.Resources[i].Name)
			}
		}
	}
	return t.notUp(refusal.Because("%s: No such resource", name).
		Then("%s%s is not up: 'urbdadm up %[2]s' brings it up.", spelling.Suggest("", name, up), name))
}

// notUp refuses a question about something that is not up. urbdadm gives the advice itself, because
// it knows the names in the configuration, and may go on with the meta data.
func (t *tool) notUp(why *refusal.Error) int {
	fmt.Fprintln(t.err, why)
	if !calledByUrbdadm() {
		t.advise(why.NextStep())
	}
	return exitNotFound
}

// calledByUrbdadm reports whether urbdadm runs the tool. It has then checked names and options.
func calledByUrbdadm() bool {
	_, checked := os.LookupEnv("URBD_OPTIONS_CHECKED")
	return checked
}

func (t *tool) noDisk(r *control.Resource, d *control.Device) int {
	return t.refuse(exitNoData, refusal.Because("Device has no disk").
		Then("%s", strings.ReplaceAll(needsDisk, "VOLUME", fmt.Sprintf("%s/%d", r.Name, d.Volume))))
}

// adviseOnPeer helps somebody who has named a node id to which r has no connection.
func adviseOnPeer(r *control.Resource) string {
	var peers []string
	for i := range r.Connections {
		c := &r.Connections[i]
		peers = append(peers, strings.TrimSuffix(fmt.Sprintf("%d (%s)", c.PeerNodeID, c.Net.Name), " ()"))
	}
	text := fmt.Sprintf("'urbdadm adjust %s' adds the peers of the configuration.", r.Name)
	if len(peers) > 0 {
		text = fmt.Sprintf("The peers of %s have these node ids: %s. %s", r.Name, strings.Join(peers, ", "), text)
	}
	return text
}

func (t *tool) adviseOnCommand(typed string) string {
	var names []string
	for i := range commands {
		names = append(names, commands[i].name)
	}
	return spelling.Suggest("", typed, names) + fmt.Sprintf("'%s help' lists the commands. Those that read the configuration, such as up and create-md, are urbdadm's.", t.name)
}

// adviseOnError says what to do about an error that is no answer of the daemon.
func adviseOnError(err error) string {
	if errors.Is(err, netlink.ErrGone) {
		return "See with 'urbdadm health' whether a daemon runs again and how far the command got, then repeat it."
	}
	return refusal.Next(err, "Check the daemon with 'urbdadm health', and read its log with 'journalctl -u urbd'.")
}

// nextStep returns what to do about a refusal, or "" if the daemon has said so in info.
func (t *tool) nextStep(c *call, code genl.RetCode, info *genl.CfgReply) string {
	text := nextSteps[code]
	if slices.ContainsFunc(info.InfoText, func(line string) bool { return strings.Contains(line, "urbdadm ") }) {
		return ""
	}
	switch {
	case info.Cause == state.CauseUnusableMetaData:
		text = "The disk has meta data that cannot be used. Do not overwrite them before you know why. Look at them: urbdadm dump-md VOLUME"
	case code == genl.ErrMDInvalid && mayHaveMetaData(info):
		text = "Check that it is the right disk. Before you make new meta data, look whether it has any: urbdadm dump-md VOLUME"
	}
	if !strings.Contains(text, "RESOURCE") && !strings.Contains(text, "VOLUME") {
		return text
	}
	resource, volume := t.namesOf(c)
	return strings.NewReplacer("RESOURCE", resource, "VOLUME", volume).Replace(text)
}

// namesOf returns the resource and the volume of a call as urbdadm takes them.
func (t *tool) namesOf(c *call) (resource, volume string) {
	if name := c.id.ResourceName; name != "" {
		return name, name
	}
	resource, volume = "RESOURCE", fmt.Sprintf("minor-%d", c.minor)
	// If the daemon does not answer, the placeholders above stay.
	_ = t.client.Dump(genl.NewMessage(genl.CmdGetDevices, genl.NoMinor, 0), func(m *genl.Message) error {
		if id, err := m.Context(); err == nil && m.Minor == c.minor {
			resource, volume = id.ResourceName, fmt.Sprintf("%s/%d", id.ResourceName, id.Volume)
		}
		return nil
	})
	return resource, volume
}
