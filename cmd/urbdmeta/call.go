package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file parses urbdmeta's command line, has the table of its commands, and opens the device with the meta data.
// Each command is a method of call, and most begin with load.

// call is one command line: DEVICE FORMAT MD-DEVICE INDEX COMMAND [ARGS].
type call struct {
	*env
	opt       options
	minor     int // The volume's minor, or -1 if none was named.
	version   md.Version
	device    string
	placement md.Placement
	where     []string // DEVICE FORMAT MD-DEVICE INDEX, as they were typed
	cmd       *command
	args      []string // of the command
	dev       *device
	changes   bool // The command changes the meta data.
}

// command is one command of the tool.
type command struct {
	name    string
	run     func(*call) error
	changes bool   // The command writes, and is refused while the daemon has the minor.
	needsID bool   // --node-id is required for meta data of version 9.
	takesID bool   // --node-id is optional.
	noOpen  bool   // The command needs no device.
	args    string // for the help
	help    string
}

var commandTable []command

func init() { // An init function breaks the initialisation cycle through the help.
	commandTable = []command{
		{name: "get-gi", run: (*call).getGI, needsID: true, help: "print generation UUIDs and flags"},
		{name: "show-gi", run: (*call).showGI, needsID: true, help: "the same, explained"},
		{name: "dump-md", run: (*call).dumpMD, help: "print all meta data as text"},
		{name: "dump-superblock", run: (*call).dumpSuperblock, help: "print the superblock alone, see --output-format"},
		{name: "hexdump-superblock", run: (*call).hexdumpSuperblock, help: "the same as hex dump"},
		{name: "restore-md", run: (*call).restoreMD, changes: true, args: "[FILE]", help: "write meta data from such a text"},
		{name: "verify-dump", run: (*call).verifyDump, noOpen: true, args: "[FILE]", help: "only check the text"},
		{name: "convert-dump", run: (*call).convertDump, noOpen: true, args: "FILE", help: "print such a text as v08, or with another --bitmap-block-size"},
		{name: "apply-al", run: (*call).applyAL, changes: true, help: "after a crash: mark what was being written as out of sync"},
		{name: "repair-md", run: (*call).repairMD, changes: true, takesID: true, help: "check the meta data, and remove stray bits and UUIDs"},
		{name: "wipe-md", run: (*call).wipeMD, changes: true, help: "destroy the meta data"},
		{name: "outdate", run: (*call).outdate, changes: true, help: "the peer has newer data"},
		{name: "invalidate", run: (*call).invalidate, changes: true, help: "the data are not to be used"},
		{name: "dstate", run: (*call).dstate, help: "print the disk state"},
		{name: "read-dev-uuid", run: (*call).readDevUUID, help: "print the UUID of the device"},
		{name: "write-dev-uuid", run: (*call).writeDevUUID, changes: true, args: "HEX", help: "set it"},
		{name: "set-gi", run: (*call).setGI, changes: true, needsID: true, args: ":::VAL:VAL:...", help: "change generation UUIDs and flags"},
		{name: "create-md", run: (*call).createMD, changes: true, takesID: true, args: "MAX_PEERS", help: "make fresh meta data, or convert"},
		{name: "check-resize", run: (*call).checkResize, changes: true, help: "find the meta data after the device has grown, and move them"},
		{name: "set-node-id", run: (*call).setNodeID, changes: true, args: "ID", help: "give the node that these meta data belong to another id"},
		{name: "forget-peer", run: (*call).forgetPeer, changes: true, needsID: true, help: "free the bitmap slot of a peer"},
		{name: "add-slots", run: (*call).addSlots, changes: true, args: "MAX_PEERS", help: "add bitmap slots, so that there is one for each of that many peers"},
		{name: "clear-unknown-flags", run: (*call).clearUnknownFlags, changes: true, help: "give up the features of a later version"},
	}
}

// run parses the command line and runs the command.
func (c *call) run() error {
	e := c.env
	if len(e.argv) > 1 && e.argv[1] == "help" {
		if ok, err := e.manual().Serve(e.argv[2:], e.stdout); ok {
			return err
		}
	}
	opt, args, err := parse(e.argv[1:])
	if err != nil {
		return err
	}
	c.opt = opt
	if opt.varLib != "" {
		c.varLib = []string{opt.varLib}
	}
	if opt.version {
		fmt.Fprintf(e.stdout, "urbdmeta %s\n", build.Version(version))
		return nil
	}
	if opt.help {
		c.usage(e.stdout)
		return nil
	}
	if len(args) < 2 {
		out := e.stderr
		if e.underDRBDName() {
			out = e.stdout
		}
		c.usage(out)
		return failPrinted(exitUsage, refusal.Because("arguments are missing").Then("%s", commandLine))
	}
	cmd, err := c.parse(args)
	if err != nil {
		return err
	}
	c.cmd, c.changes = cmd, cmd.changes
	if !cmd.noOpen {
		if err := c.open(cmd); err != nil {
			return err
		}
		defer c.dev.Close()
	}
	return cmd.run(c)
}

// parse reads DEVICE FORMAT MD-DEVICE INDEX COMMAND.
func (c *call) parse(args []string) (*command, error) {
	var err error
	if c.minor, err = minorOf(args[0]); err != nil {
		return nil, err
	}
	switch args[1] {
	case "v08":
		c.version = md.V08
	case "v09":
		c.version = md.V09
	case "v06", "v07":
		return nil, fail(exitUsage, refusal.Because("Format '%s' is not supported, only v08 and v09 are.", args[1]).
			Then("Convert the meta data to v08 with DRBD's own drbdmeta first."))
	default:
		return nil, fail(exitUsage, refusal.Because("Unknown format '%s'.", args[1]).
			Then("Write v09 as the second argument, or v08 for the meta data of DRBD 8.4."))
	}
	c.where, args = args[:min(4, len(args))], args[2:]
	if len(args) < 2 {
		return nil, fail(exitUsage, refusal.Because("Too few arguments for format").
			Then("%s", commandLine))
	}
	c.device = args[0]
	if c.placement, err = placementOf(args[1]); err != nil {
		return nil, err
	}
	if len(args) < 3 {
		return nil, fail(exitUsage, refusal.Because("command missing").
			Then("%s", commandLine))
	}
	c.args = args[3:]
	return c.command(args[2])
}

func (c *call) command(name string) (*command, error) {
	i := slices.IndexFunc(commandTable, func(cmd command) bool { return cmd.name == name })
	if name == "cbt-dump" {
		return nil, fail(exitUsage, refusal.Because("urbd does not implement changed block tracking, so there is no command 'cbt-dump'.").
			Then("Use DRBD's own drbdmeta for that, or 'urbdadm backup' for backups."))
	}
	if i < 0 {
		return nil, fail(exitUsage, refusal.Because("Unknown command '%s'.", name).
			Then("%s", adviseOnCommand(name)))
	}
	cmd := &commandTable[i]
	switch {
	case cmd.needsID && c.opt.nodeID < 0 && c.version == md.V09:
		return nil, fail(exitBadInput, refusal.Because("The %s command requires the --node-id option", name).
			Then("Add --node-id=N, where N is the node-id of the peer. 'urbdadm dump' shows the ids."))
	case c.opt.nodeID >= 0 && !cmd.needsID && !cmd.takesID:
		return nil, fail(exitBadInput, refusal.Because("The %s command does not accept the --node-id option", name).
			Then("Leave --node-id out."))
	case c.opt.stripesGiven && name != "create-md" && name != "restore-md":
		return nil, fail(exitBadInput, refusal.Because("The --al-stripe* options are only allowed with create-md and restore-md").
			Then("Leave --al-stripes and --al-stripe-size-kB out."))
	case c.opt.given["peer-max-bio-size"] && name != "create-md":
		return nil, fail(exitBadInput, refusal.Because("The --peer-max-bio-size option is only allowed with create-md").
			Then("Leave --peer-max-bio-size out."))
	}
	if c.underDRBDName() && !cmd.changes { // Scripts for DRBD may rely on words that are ignored.
		return cmd, nil
	}
	return cmd, c.checkSurplus(cmd)
}

// commandsOfOption has the options that only some commands take. All others would ignore them.
var commandsOfOption = []struct {
	options, commands []string
}{
	{[]string{"effective-size", "diskful-peers", "initial-current-uuid", "consistent", "uptodate", "peers-outdated", "rotate-uuids",
		"checksums", "no-checksums"}, []string{"create-md"}},
	{[]string{"bitmap-block-size", "bitmap-slots"}, []string{"create-md", "convert-dump"}},
	{[]string{"peers"}, []string{"create-md", "restore-md", "convert-dump"}},
	{[]string{"max-peers"}, []string{"restore-md", "verify-dump"}},
}

// checkSurplus refuses the arguments and options that cmd would ignore.
func (c *call) checkSurplus(cmd *command) error {
	if most := len(strings.Fields(cmd.args)); len(c.args) > most {
		return fail(exitUsage, refusal.Because("Excess arguments: %s", strings.Join(c.args[most:], " ")).
			Then("Leave them out: the command is '%s'. A value of an option follows its '=', as in --name=value.", strings.TrimSpace(cmd.name+" "+cmd.args)))
	}
	if cmd.name == "create-md" && c.version == md.V08 && len(c.args) == 1 && strings.Trim(c.args[0], "0123456789") != "" {
		return fail(exitUsage, refusal.Because("Excess arguments: %s", c.args[0]).Then("Leave it out: meta data of version 8 know one peer only."))
	}
	for _, rule := range commandsOfOption {
		for _, name := range rule.options {
			if c.opt.given[name] && !slices.Contains(rule.commands, cmd.name) {
				return fail(exitBadInput, refusal.Because("The --%s option is only allowed with %s", name, prose.List(rule.commands, "and")).Then("Leave --%s out.", name))
			}
		}
	}
	return nil
}

// volumeName matches RESOURCE/VOLUME, which orchestrators write in place of a minor.
var volumeName = pattern.Lazy(`^.+/[0-9]+$`)

// minorOf reads a minor number or /dev/drbdN. It returns -1 for "-" and for RESOURCE/VOLUME,
// as drbdmeta 9.22 does. The exclusive open then keeps us from a disk that is attached.
func minorOf(s string) (int, error) {
	if s == "-" || volumeName().MatchString(s) {
		return -1, nil
	}
	digits := s
	for _, prefix := range []string{"/dev/drbd", "/dev/ublkb", "minor-"} {
		digits = strings.TrimPrefix(digits, prefix)
	}
	n, err := strconv.ParseUint(digits, 10, 20)
	if err != nil {
		return 0, fail(exitUsage, refusal.Because("'%s' is not a valid minor number.", s).
			Then("Write the N of /dev/drbdN as the first argument, or '-' for none."))
	}
	return int(n), nil
}

func placementOf(s string) (md.Placement, error) {
	switch s {
	case "internal":
		return md.Internal, nil
	case "flex-internal":
		return md.FlexInternal, nil
	case "flex-external", "flexible":
		return md.FlexExternal, nil
	}
	n, err := strconv.ParseUint(s, 10, 31)
	if err != nil || n > 255 {
		return 0, fail(exitUsage, refusal.Because("'%s' is not a valid index number.", s).
			Then("Write 'internal' as the fourth argument, 'flex-external' for a meta disk of its own, or an index from 0 to 255."))
	}
	return md.Placement(n), nil
}

// open opens the device that carries the meta data, exclusively. A command that only reads may go on without the
// exclusive open, if the user says so.
func (c *call) open(cmd *command) error {
	if cmd.changes && c.inUse() {
		return fail(exitUsage, refusal.Because("Device '%d' is configured!", c.minor).Then("%s", c.adviseDown()))
	}
	dev, err := openDevice(c.device, cmd.changes && !c.opt.dryRun, true)
	if isBusy(err) && !cmd.changes && c.confirmed("Exclusive open failed. Do it anyways?") {
		dev, err = openDevice(c.device, false, false)
	}
	if isBusy(err) {
		return fail(exitUsage, refusal.Because("%v\n%s is in use: it is mounted, or held by urbd, LVM or another program. 'lsblk %[2]s' and 'urbdadm status' may show which.", err, c.device).
			Then("Release the disk, and repeat the command."))
	}
	if err != nil {
		return fail(exitUsage, refusal.Because("%w", err).Then("%s", c.adviseOnOpen(err)))
	}
	if !dev.block && !c.opt.force {
		dev.Close()
		return fail(exitUsage, refusal.Because("'%s' is not a block device!", c.device).
			Then("Name a block device. 'losetup' makes one of a file, and --force works on the file itself."))
	}
	c.dev = dev
	return nil
}

// inUse reports whether the daemon has attached the minor: it keeps a file for
// each.
func (c *call) inUse() bool {
	if c.minor < 0 {
		return false
	}
	_, err := os.Lstat(c.minorFile())
	return err == nil
}

func (c *call) minorFile() string { return statefile.Minor.Path(c.runDir, c.minor) }

// adviseDown says how to free a minor that is in use. The daemon's file for the minor holds
// the name of the resource, unless an earlier release wrote the file.
func (c *call) adviseDown() string {
	if os.Getenv("URBD_DAEMON_REFUSED") != "" {
		return "The volume is up, so the answer of the daemon counts. It follows below."
	}
	name, err := stored.Kind{}.ReadBytes(c.minorFile())
	if resource := strings.TrimSpace(string(name)); err == nil && resource != "" {
		return fmt.Sprintf("%s is up: take it down first, with 'urbdadm down %[1]s'.", resource)
	}
	return fmt.Sprintf("Its resource is up: take it down first, or detach this disk with 'urbdadm detach minor-%d'.", c.minor)
}

func (c *call) place() mdfile.Location {
	p := mdfile.Location{Device: c.dev, Placement: c.placement, Capacity: c.dev.size}
	if c.opt.dryRun {
		p.Device = dryRun{c.dev}
	}
	return p
}

// load opens the meta data in the version that the command line names. If the device has grown and the command writes,
// load first moves the meta data to the new end.
func (c *call) load() (*mdfile.File, error) {
	f, err := c.findOwn()
	if err != nil {
		return nil, err
	}
	if err := c.checkVersion(f); err != nil || !c.changes {
		return f, err
	}
	return c.inPlace(f)
}

func (c *call) checkVersion(f *mdfile.File) error {
	if f.Super.Version == c.version {
		return f.Super.CheckFields()
	}
	return &md.Error{Problem: md.UnknownVersion, Detail: fmt.Sprintf("%v Magic number not found, it is %v", c.version, f.Super.Version)}
}

// unclean returns the refusal of a command that needs the activity log applied first.
func (c *call) unclean() error {
	return fail(exitFailed, refusal.Because(`Found meta data is "unclean", please apply-al first`).Then("%s", c.adviseOnMetaData(md.Unclean)))
}

// loadClean refuses meta data whose activity log has to be applied first.
func (c *call) loadClean() (*mdfile.File, error) {
	f, err := c.load()
	if err == nil && f.Super.Unclean() {
		return nil, c.unclean()
	}
	return f, err
}
