package adm

// task is a heading in the help, with the commands that serve it.
type task struct {
	title    string
	commands []summary
}

// summary is the one line that the list of commands has for a command.
type summary struct{ name, text string }

// tasks lists each command for which isMain is true, once. What a newcomer needs comes first.
var tasks = []task{
	{"Set up", []summary{
		{"doctor", "Check whether this machine can run urbd."},
		{"init", "Set up a new resource on all its nodes."},
		{"create-md", "Prepare a new disk: write its meta data."},
		{"up", "Start a resource on this node."},
		{"down", "Stop a resource on this node."},
		{"adjust", "Put a changed configuration into effect."},
	}},
	{"Use and move the volumes", []summary{
		{"service", "Have mounts, addresses and units fail over by themselves."},
		{"move", "Hand the service, or the Primary role, to another node."},
		{"primary", "Use the volumes on this node."},
		{"secondary", "Give the volumes up, so that another node can use them."},
		{"may-stop", "Say whether this node can be stopped or rebooted now."},
	}},
	{"Look and wait", []summary{
		{"health", "Say what is wrong, what is at risk, and what to do."},
		{"notify", "Have all nodes send a message when something is wrong."},
		{"status", "Show the roles, disks and connections."},
		{"wait-connect", "Wait until the peers are connected."},
		{"wait-sync", "Wait until a resync or a verify has ended."},
		{"dump", "Show the configuration as it is understood."},
	}},
	{"Change disks and nodes", []summary{
		{"apply", "Change the nodes, disks or options, on all nodes."},
		{"destroy", "Remove a resource from all its nodes."},
		{"attach", "Begin to use the lower disk."},
		{"detach", "Let the lower disk go, and use those of the peers."},
		{"resize", "Grow a volume after its lower disks have grown."},
		{"add-slots", "Make room in the meta data for more nodes with a disk."},
		{"forget-peer", "Forget a node that is gone for good."},
		{"wipe-md", "Erase the meta data of a disk that is no longer used."},
	}},
	{"Check and repair", []summary{
		{"scrub", "Compare all copies, and repair them."},
		{"checksums", "Show or add the checksums that find corrupt blocks."},
		{"verify", "Compare this node's disk with that of a peer."},
		{"split-brain", "Show a split brain, or repair it."},
		{"split-brain-image", "Build an image of the side that a repair has discarded."},
		{"connect", "Look for the peers again."},
		{"disconnect", "End the connections, and do not look for the peers."},
		{"invalidate", "Overwrite this node's copy with that of a peer."},
		{"invalidate-remote", "Overwrite a peer's copy with that of this node."},
		{"accept-disk", "Declare that a disk which was refused is the right one."},
		{"accept-peer", "Accept a peer that is refused as another machine."},
		{"pause-sync", "Pause a resync."},
		{"resume-sync", "Go on with a resync that was paused."},
	}},
	{"Back up and go back", []summary{
		{"snapshot", "Keep the present data under a name."},
		{"rollback", "Go back to a snapshot, with the service."},
		{"backup", "Copy a resource into a folder, here or far away."},
		{"restore", "Write a backup to a file, a disk or a resource."},
		{"view", "Run a command that reads the volumes as of one instant."},
	}},
	{"Change one thing until the next adjust", []summary{
		{"resource-options", "Set options of a resource."},
		{"net-options", "Set options of a connection."},
		{"disk-options", "Set options of a disk."},
		{"peer-device-options", "Set options of a resync."},
		{"new-peer", "Add a connection."},
		{"del-peer", "Remove a connection."},
		{"new-path", "Add the addresses of a connection."},
		{"del-path", "Remove the addresses of a connection."},
	}},
	{"For scripts and cluster managers", []summary{
		{"role", "Print the role of this node, or of a peer."},
		{"cstate", "Print the states of the connections."},
		{"dstate", "Print the states of the disks."},
		{"outdate", "Mark this node's data as old, so that it is not promoted."},
		{"adjust-with-progress", "Adjust at boot: show each step, and take none back."},
		{"wait-con-int", "Wait for the connections of all resources."},
		{"dump-xml", "Print the configuration as XML."},
	}},
	{"For experts", []summary{
		{"show-gi", "Show the generations of the data, with a legend."},
		{"get-gi", "Print the generations of the data."},
		{"dump-md", "Print the meta data of a detached volume."},
		{"dump-superblock", "Print the superblock of a detached volume as JSON."},
		{"apply-al", "Apply the activity log of a detached volume."},
		{"hidden-commands", "List the other commands, such as suspend-io."},
	}},
}

// everyday are the commands that --help lists. They are enough for the manual's routine work, and a refusal or 'health'
// names any other command when it is needed. 'help all' lists all of tasks.
var everyday = []string{
	"doctor", "init", "up", "down", "adjust",
	"service", "move", "primary", "secondary", "may-stop",
	"health", "notify", "status", "wait-sync",
	"apply", "destroy",
	"scrub", "checksums", "split-brain",
	"snapshot", "rollback", "backup", "restore", "view",
}

// scopeArguments explains the arguments that the commands of a scope take.
var scopeArguments = map[scope][]summary{
	scopeAny:        {wholeResource, allResources},
	scopeResource:   {wholeResource, allResources},
	scopeVolume:     {wholeResource, oneVolume, allResources},
	scopeConnection: {wholeResource, oneConnection, allResources},
	scopePeerDevice: {wholeResource, oneVolume, oneConnection, {"RESOURCE:PEER/VOLUME", "One volume toward one peer, such as r0:beta/0."}, allResources},
	scopeOneVolume:  {oneVolume},
}

var (
	wholeResource = summary{"RESOURCE", "A whole resource, such as r0."}
	oneVolume     = summary{"RESOURCE/VOLUME", "One volume, such as r0/0."}
	oneConnection = summary{"RESOURCE:PEER", "This node's connection to one peer, such as r0:beta."}
	allResources  = summary{"all", "Every resource that the configuration has for this node."}
)

// details are what the help of a command says beyond its one line, where that line leaves the reader with a question.
var details = map[string]string{
	"verify": "The volume stays in use. Nodes without a disk are left out. Without --wait the command only begins the comparison, and " +
		"'urbdadm health' has the result later. With --wait the exit code is 0 if the disks are equal, 1 if blocks differ, and 2 if the verify " +
		"was cut short or has skipped blocks. A verify that cannot begin ends with 10 or more.",
	"adjust":     "Run it on every node after you have changed the file there. With --dry-run it prints the steps and changes nothing.",
	"create-md":  "The disk counts as empty afterwards, and gets its data from a peer. Run 'urbdadm adjust' to attach it.",
	"detach":     "A Primary goes on with the disk of a peer. 'urbdadm attach' takes the disk back, and copies what it has missed.",
	"disconnect": "The node stays StandAlone until 'urbdadm connect' or 'urbdadm adjust'.",
	"invalidate": "It acts on the node where you type it, and copies the whole volume unless you give --reset-bitmap=no.",
	"primary":    "It is refused while another node is Primary, or without quorum or good data. --force gives up whatever the other nodes have that this one lacks.",
	"resize":     "Grow the lower disk on every node first, and run this command on one node. It returns when all disks have zeroed the new space. Then grow the file system.",
	"suspend-io": "It holds the I/O of this node's applications until 'urbdadm resume-io'. For a snapshot, run it on the Primary.",
}
