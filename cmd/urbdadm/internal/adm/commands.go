package adm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/manual"
)

// This file has the table of the commands that urbdadm shares with drbdadm. Each row says which targets a command
// takes, which options it passes on to the lower tools (urbdsetup and urbdmeta), and which function implements it.
// Parsing, help and the man page all come from this table. features.go and a few other files add urbd's own commands by
// addCommand.

// scope says which targets a command takes.
type scope uint8

const (
	scopeNone       scope = iota // no target: the whole configuration
	scopeAny                     // optional resources
	scopeResource                // resources
	scopeVolume                  // resources or their volumes
	scopeConnection              // resources or their connections
	scopePeerDevice              // resources, volumes, connections, both
	scopeOneVolume               // exactly a volume
)

// class is where help lists a command.
type class uint8

const (
	classMain class = iota
	classShell
	classHandler
	classExpert
)

// cmdOption is an option of a lower tool that a command passes on.
type cmdOption struct {
	name  string
	arg   getopt.Arg
	help  string   // If it is empty, manual.FlagHelp has the sentence.
	words []string // values to choose from, if there are few
	task  string   // The heading under which the help lists the option.
}

// command is one word after urbdadm.
type command struct {
	name    string
	class   class
	scope   scope
	part    bool           // A volume or a connection may be named, and stands for its resource.
	groups  []config.Group // The options of the configuration that the command line may override.
	extra   []cmdOption
	example string
	help    string
	details string // What the help of a feature's verb says beyond that line. tasks.go has this for the other commands.

	usageCode int // The exit code of a wrong command line, if it is not exitUsage.

	noConfig bool   // It runs without a configuration file: a.conf is nil, and a.opts.targets are its own words.
	usage    string // Its arguments in help and manual, where they are no resources.

	// A command sets calls, queue or run. calls returns the calls for one target, which direct.go runs at once. queue
	// adds them to the stages of a plan, for up and adjust. run does all the work itself.
	calls func(a *app, t target) []*call
	queue func(a *app, t target, s *stages) error
	run   func(a *app, targets []target) int
}

// flags returns options with an optional value, as DRBD's boolean ones are.
func flags(names ...string) []cmdOption { return withKind(getopt.Optional, names) }

// values returns options with a mandatory value.
func values(names ...string) []cmdOption { return withKind(getopt.Required, names) }

func withKind(kind getopt.Arg, names []string) []cmdOption {
	var all []cmdOption
	for _, n := range names {
		all = append(all, cmdOption{name: n, arg: kind})
	}
	return all
}

func join(lists ...[]cmdOption) []cmdOption {
	var all []cmdOption
	for _, l := range lists {
		all = append(all, l...)
	}
	return all
}

// options returns all options of c.
func (c *command) options() []cmdOption {
	var all []cmdOption
	for _, g := range c.groups {
		for _, o := range config.Options(g) {
			kind, words := getopt.Required, o.Values
			if o.Type == config.TypeBool {
				kind, words = getopt.Optional, []string{"yes", "no"}
			}
			all = append(all, cmdOption{name: o.Name, arg: kind, help: o.About(), words: words})
		}
	}
	for _, o := range c.ownOptions() {
		o.help = cmp.Or(o.help, manual.FlagHelp(c.name, o.name))
		all = append(all, o)
	}
	return all
}

// ownOptions returns the options of c that no configuration has. Each command that may ask a question takes --yes,
// which is for urbdadm itself and is not passed on.
func (c *command) ownOptions() []cmdOption {
	if harmfulCommands[c.name] == nil {
		return c.extra
	}
	return append(slices.Clip(c.extra), cmdOption{name: "yes", arg: getopt.None})
}

func findCommand(name string) *command {
	for i := range commands {
		if commands[i].name == name {
			return &commands[i]
		}
	}
	return nil
}

var commands []command

// addCommand enters a command that is defined in a file of its own, from that file's init.
// Commands stay in the order of their classes, and within a class in that of their names.
func addCommand(c command) {
	at := slices.IndexFunc(commands, func(o command) bool { return o.class == c.class && o.name > c.name })
	if at < 0 {
		at = len(commands)
	}
	commands = slices.Insert(commands, at, c)
}

func init() { // An init function breaks the initialisation cycle from commands to help to commands.
	resource, net := []config.Group{config.GroupResource}, []config.Group{config.GroupNet}
	disk, device := []config.Group{config.GroupDisk}, []config.Group{config.GroupDevice}
	peerDevice := []config.Group{config.GroupPeerDevice}
	force := flags("force")
	quiet := flags("force", "quiet")
	adjusts := flags("skip-disk", "skip-net", "tentative", "discard-my-data")
	startup := []config.Group{config.GroupStartup}
	earlier := commands // These were added by files whose init has run before this one.
	commands = []command{
		{name: "adjust", scope: scopePeerDevice, queue: queueAdjust, help: "bring what runs in line with the configuration",
			example: "adjust r0", extra: adjusts},
		{name: "adjust-with-progress", scope: scopePeerDevice, queue: queueAdjust, help: "adjust at boot: show each step, and take none back", example: "adjust-with-progress all"},
		{name: "apply-al", scope: scopeVolume, calls: metaCalls("apply-al"), extra: quiet, help: "apply the activity log of a detached volume", example: "apply-al r0"},
		{name: "attach", scope: scopeVolume, calls: (*app).attachCalls, groups: disk, extra: flags("bitmap"), help: "attach the lower disk", example: "attach r0/0"},
		{name: "connect", scope: scopeConnection, calls: (*app).connectCalls, extra: flags("tentative", "discard-my-data"), help: "start to look for the peer", example: "connect r0 --discard-my-data"},
		{name: "create-md", scope: scopeVolume, calls: (*app).createMD, help: "write fresh meta data", example: "create-md r0 --max-peers=3",
			extra: join(values("max-peers", "peer-max-bio-size", "al-stripes", "al-stripe-size-kB"), force,
				values("effective-size", "bitmap-block-size", "diskful-peers", "initial-current-uuid"),
				values("initialize-bitmap", "peers", "bitmap-slots"),
				flags("consistent", "uptodate", "peers-outdated", "rotate-uuids"),
				[]cmdOption{{name: "checksums", help: "Have the disk keep a checksum of each block, also if data of an unknown size may need that 0.1 % of its room."},
					{name: "no-checksums", help: "Give the disk no checksums, also when it grows. By default it gets them if its data leave the room."}})},
		{name: "cstate", scope: scopeConnection, calls: perLink("cstate"), help: "show the connection states", example: "cstate r0:beta"},
		{name: "del-path", scope: scopeConnection, calls: pathCalls("del-path"), help: "remove the paths of a connection", example: "del-path r0:beta"},
		{name: "del-peer", scope: scopeConnection, calls: perLink("del-peer"), extra: force, help: "remove a connection", example: "del-peer r0:beta"},
		{name: "detach", scope: scopeVolume, calls: perMinor("detach"), extra: flags("force", "diskless"), help: "detach the lower disk", example: "detach r0/0"},
		{name: "disconnect", scope: scopeConnection, calls: perLink("disconnect"), extra: force, help: "disconnect from the peer", example: "disconnect r0:beta"},
		{name: "disk-options", scope: scopeVolume, calls: (*app).diskOptions, groups: disk, extra: flags("bitmap"), help: "set disk options", example: "disk-options r0 --al-extents=6007"},
		{name: "down", scope: scopeResource, calls: (*app).downCalls, help: "stop and remove", example: "down r0"},
		{name: "dstate", scope: scopeVolume, calls: (*app).dstateCalls, extra: quiet, help: "show the disk states", example: "dstate r0"},
		{name: "dump", scope: scopeAny, part: true, run: (*app).dump, help: "show the configuration as it is understood", example: "dump r0"},
		{name: "dump-md", scope: scopeVolume, calls: metaCalls("dump-md"), extra: quiet, help: "show the meta data of a detached volume", example: "dump-md r0/0"},
		{name: "dump-xml", scope: scopeAny, run: (*app).dumpXML, help: "show the configuration as XML", example: "dump-xml"},
		{name: "dump-superblock", scope: scopeVolume, calls: (*app).dumpSuperblock, extra: join(quiet, values("output-format")), help: "show the superblock of a detached volume, for programs", example: "dump-superblock r0/0"},
		{name: "forget-peer", scope: scopeConnection, calls: (*app).forgetPeer, extra: quiet, help: "free the bitmap slot of a peer that is gone", example: "forget-peer r0:beta"},
		{name: "get-gi", scope: scopePeerDevice, calls: generationCalls("get-gi"), extra: quiet, help: "show the data generations, for programs", example: "get-gi r0"},
		{name: "hidden-commands", scope: scopeNone, noConfig: true, run: (*app).hiddenCommands, help: "list the other commands", example: "hidden-commands"},
		{name: "invalidate", scope: scopePeerDevice, calls: (*app).invalidate, help: "throw the local data away and resync from a peer", example: "invalidate r0/0",
			extra: join(force, values("sync-from-peer-node-id"), flags("reset-bitmap"))},
		{name: "invalidate-remote", scope: scopePeerDevice, calls: perPeerDevice("invalidate-remote"), extra: flags("reset-bitmap"), help: "throw a peer's data away and resync to it", example: "invalidate-remote r0:beta/0"},
		{name: "net-options", scope: scopeConnection, calls: (*app).netOptions, groups: net, help: "set net options", example: "net-options r0 --ping-int=5"},
		{name: "new-path", scope: scopeConnection, calls: pathCalls("new-path"), help: "add the paths of a connection", example: "new-path r0:beta"},
		{name: "new-peer", scope: scopeConnection, calls: (*app).newPeers, groups: net, help: "make a peer known", example: "new-peer r0:beta"},
		{name: "outdate", scope: scopeVolume, calls: (*app).outdate, help: "mark the local data as outdated", example: "outdate r0"},
		{name: "pause-sync", scope: scopePeerDevice, calls: perPeerDevice("pause-sync"), help: "pause a resync", example: "pause-sync r0"},
		{name: "peer-device-options", scope: scopePeerDevice, calls: (*app).peerDeviceOptions, groups: peerDevice, help: "set resync options", example: "peer-device-options r0 --c-max-rate=100M"},
		{name: "primary", scope: scopeResource, calls: perResource("primary"), extra: force, help: "become Primary: the devices can be used here", example: "primary r0"},
		{name: "resize", scope: scopeVolume, calls: (*app).resize, help: "take over the new size of the lower disks", example: "resize r0/0",
			extra: join(values("size"), flags("assume-peer-has-space", "assume-clean", "keep-data"), values("al-stripes", "al-stripe-size-kB"))},
		{name: "resource-options", scope: scopeResource, calls: (*app).resourceOptions, groups: resource, help: "set resource options", example: "resource-options r0"},
		{name: "resume-sync", scope: scopePeerDevice, calls: perPeerDevice("resume-sync"), help: "go on with a resync", example: "resume-sync r0"},
		{name: "role", scope: scopeConnection, calls: (*app).roleCalls, help: "show the role, or that of a peer", example: "role r0"},
		{name: "secondary", scope: scopeResource, calls: perResource("secondary"), extra: force, help: "become Secondary", example: "secondary r0"},
		{name: "show-gi", scope: scopePeerDevice, calls: generationCalls("show-gi"), extra: quiet, help: "show the data generations, with a legend", example: "show-gi r0"},
		{name: "status", scope: scopeAny, run: (*app).status, extra: flags("statistics", "color", "json", "watch"), help: "show the status, with --watch as it changes", example: "status r0"},
		{name: "up", scope: scopeResource, queue: queueUp, help: "create, attach and connect", example: "up r0"},
		{name: "verify", scope: scopePeerDevice, calls: (*app).verifyCalls, help: "compare the data of two nodes", example: "verify r0:beta",
			extra: append(values("start", "stop"), cmdOption{name: "wait", arg: getopt.Optional, help: "Compare from the start, wait for the end, and give the result as the exit code."})},
		{name: "wait-con-int", scope: scopeNone, run: (*app).waitConnectAll, help: "wait for all connections", example: "wait-con-int"},
		{name: "wait-connect", scope: scopePeerDevice, calls: waitCalls("wait-connect"), groups: startup, help: "wait for the connections", example: "wait-connect r0 --wfc-timeout=30"},
		{name: "wait-sync", scope: scopePeerDevice, calls: waitCalls("wait-sync"), groups: startup, help: "wait for the end of a resync", example: "wait-sync r0"},
		{name: "wipe-md", scope: scopeVolume, calls: metaCalls("wipe-md"), extra: quiet, help: "erase the meta data", example: "wipe-md r0"},

		{name: "new-resource", class: classShell, scope: scopeResource, calls: (*app).newResource, groups: resource, help: "make the resource known", example: "new-resource r0"},
		{name: "sh-dev", class: classShell, scope: scopeVolume, run: (*app).shDev, help: "print the devices", example: "sh-dev r0"},
		{name: "sh-ip", class: classShell, scope: scopeVolume, run: (*app).shIP, help: "print the own addresses", example: "sh-ip r0"},
		{name: "sh-list-adjustable", class: classShell, scope: scopeResource, run: (*app).shListAdjustable, extra: adjusts, help: "print the resources that adjust would change", example: "sh-list-adjustable all"},
		{name: "sh-list-config-file", class: classShell, scope: scopeResource, part: true, run: (*app).shListConfigFile, help: "print where resources are defined", example: "sh-list-config-file all"},
		{name: "sh-ll-dev", class: classShell, scope: scopeVolume, run: (*app).shLLDev, help: "print the lower disks", example: "sh-ll-dev r0"},
		{name: "sh-lr-of", class: classShell, scope: scopeResource, run: (*app).shLowerOf, help: "print the resource below a stacked one", example: "--stacked sh-lr-of r0-U"},
		{name: "sh-md-dev", class: classShell, scope: scopeVolume, run: (*app).shMDDev, help: "print the meta-data devices", example: "sh-md-dev r0"},
		{name: "sh-md-idx", class: classShell, scope: scopeVolume, run: (*app).shMDIndex, help: "print the meta-data slots", example: "sh-md-idx r0"},
		{name: "sh-minor", class: classShell, scope: scopeVolume, run: (*app).shMinor, help: "print the minors", example: "sh-minor r0"},
		{name: "sh-mod-parms", class: classShell, scope: scopeNone, run: (*app).shModParms, help: "print DRBD's module parameters", example: "sh-mod-parms"},
		{name: "sh-nop", class: classShell, scope: scopeNone, run: (*app).shNop, help: "check the configuration", example: "sh-nop"},
		{name: "sh-resource", class: classShell, scope: scopeVolume, run: (*app).shResource, help: "print the resource of a volume", example: "sh-resource minor-1"},
		{name: "sh-resources", class: classShell, scope: scopeNone, run: (*app).shResources, help: "print the resources", example: "sh-resources"},
		{name: "sh-udev", class: classShell, scope: scopeOneVolume, run: (*app).shUdev, help: "print links for udev", example: "sh-udev minor-1"},

		{name: "check-resize", class: classExpert, scope: scopeVolume, calls: (*app).checkResize, help: "resize if the lower disk grew while detached", example: "check-resize r0"},
		{name: "del-minor", class: classExpert, scope: scopeVolume, calls: perMinor("del-minor"), help: "remove a volume", example: "del-minor r0/0"},
		{name: "new-current-uuid", class: classExpert, scope: scopeOneVolume, calls: perMinor("new-current-uuid"), extra: flags("clear-bitmap", "force-resync"),
			help: "start a new data generation", example: "new-current-uuid --clear-bitmap r0/0"},
		{name: "new-minor", class: classExpert, scope: scopeVolume, calls: (*app).newMinors, groups: device, help: "make the volumes known", example: "new-minor r0"},
		{name: "peer-role", class: classExpert, scope: scopeConnection, calls: perLink("peer-role"), help: "show the role of a peer", example: "peer-role r0:beta"},
		{name: "repair-md", class: classExpert, scope: scopeVolume, calls: metaCalls("repair-md"), extra: flags("tentative", "force"), help: "check the meta data of a detached volume", example: "repair-md r0/0"},
		{name: "resume-io", class: classExpert, scope: scopeVolume, calls: perMinor("resume-io"), help: "go on with I/O", example: "resume-io r0"},
		{name: "set-gi", class: classExpert, scope: scopeOneVolume, calls: (*app).setGI, extra: force, help: "write the data generations of a detached volume", example: "-- UUID:0:0:0 set-gi r0/0"},
		{name: "suspend-io", class: classExpert, scope: scopeVolume, calls: perMinor("suspend-io"), extra: flags("bdev-freeze"), help: "hold all I/O", example: "suspend-io r0"},
	}
	for _, o := range config.Options(config.GroupHandler) { // Each handler is a command, which the daemon runs at its event.
		if o.Name != "outdate-peer" { // That is an old name of fence-peer.
			commands = append(commands, command{name: o.Name, class: classHandler, scope: scopeResource,
				calls: handlerCalls(o.Name), help: "run the handler " + o.Name + ". " + strings.TrimSuffix(o.About(), "."), example: o.Name + " r0"})
		}
	}
	commands = append(commands, command{name: "help", class: classShell, scope: scopeNone, run: (*app).showHelp, help: "explain a command. 'help all' lists all commands", example: "help primary"})
	for _, c := range earlier {
		addCommand(c)
	}
}
