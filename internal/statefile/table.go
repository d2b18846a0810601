package statefile

// This file lists every kind of file that urbd keeps on a node, each as one Row. Features take their paths from these
// rows, and the code for renaming and destroying a resource goes by them.

// A Row is one kind of file, folder, socket or link.
type Row struct {
	Root Root
	// Pattern is the path below the root. Its words in capitals are filled in: NAME is the resource, NODE a node-id, and
	// KEY any text. A folder stands for all that is in it.
	Pattern string

	AtRename Rename
	AtEnd    End
	// Steps says what an administrator does about a file that Blocks a rename or Stays behind. It has OLD and NEW for the names.
	Steps string
}

// Rename says what becomes of a file when its resource gets another name.
type Rename int

const (
	// Unmoved is for a file whose path has no name, or that lies in a folder which follows, or that the daemon renames with
	// its journal, or that exists only while a command runs.
	Unmoved Rename = iota
	Follows        // It is moved.
	Blocks         // It cannot follow, because systemd or the other nodes know it by its name. The rename is refused.
	Stays          // It cannot follow, and the resource works without it. The administrator is told.
)

// End says what becomes of a file when its resource leaves the node.
type End int

const (
	// ByOwner is for a file of the whole node, and for one that goes when the resource, its service or its backup is stopped.
	ByOwner End = iota
	Removed     // It is removed.
	Spared      // It has blocks of the volume that may exist nowhere else. Only Wipe removes it.
)

// These files outlast a reboot.
var (
	Votes        = add(Row{Root: VarLib, Pattern: "votes/NAME", AtRename: Follows, AtEnd: Removed})
	Vote         = add(Row{Root: VarLib, Pattern: "votes/NAME/NODE.VOLUME", AtEnd: Removed})
	_            = add(Row{Root: VarLib, Pattern: "votes/NAME/NODE.VOLUME.KEY", AtEnd: Removed}) // High-water marks, the generation and spares.
	Restore      = add(Row{Root: VarLib, Pattern: "restore/NAME.json", AtRename: Follows, AtEnd: Removed})
	Verifies     = add(Row{Root: VarLib, Pattern: "verifies/NAME.json", AtRename: Follows, AtEnd: Removed})
	Scrubs       = add(Row{Root: VarLib, Pattern: "scrub/NAME", AtRename: Follows, AtEnd: Spared})
	ScrubRecord  = add(Row{Root: VarLib, Pattern: "scrub/NAME/record.json", AtEnd: Removed})
	DiskFaults   = add(Row{Root: VarLib, Pattern: "scrub/NAME/faults.json", AtEnd: Removed})
	Resyncs      = add(Row{Root: VarLib, Pattern: "scrub/NAME/resyncs", AtEnd: Removed}) // Blocks that a resync has saved without being asked to.
	SplitBrain   = add(Row{Root: VarLib, Pattern: "split-brain/NAME-VOLUME-DATE.blocks", AtRename: Follows, AtEnd: Spared})
	Copies       = add(Row{Root: VarLib, Pattern: "copies/NAME", AtRename: Follows, AtEnd: Removed})
	BackupFolder = add(Row{Root: VarLib, Pattern: "backup-folders/KEY.json", AtRename: Follows, AtEnd: Removed}) // See FolderNote.
	Destination  = add(Row{Root: VarLib, Pattern: "places/NAME.json", AtRename: Follows, AtEnd: Removed})
	History      = add(Row{Root: VarLib, Pattern: "service-history/NAME.json", AtRename: Follows, AtEnd: Removed})
	Names        = add(Row{Root: VarLib, Pattern: "names/NAME.json", AtRename: Follows, AtEnd: Removed})
	Peers        = add(Row{Root: VarLib, Pattern: "peers/NAME.json", AtRename: Follows, AtEnd: Removed})
	RemovedNodes = add(Row{Root: VarLib, Pattern: "removed/NAME.json", AtRename: Follows, AtEnd: Removed})
	RemovedBy    = add(Row{Root: VarLib, Pattern: "removed-by/NAME.json", AtRename: Follows, AtEnd: Removed})
	Disk         = add(Row{Root: VarLib, Pattern: "disks/NAME.NODE.VOLUME", AtRename: Follows, AtEnd: Removed})
	DiskSize     = add(Row{Root: VarLib, Pattern: "drbd-minor-MINOR.lkbd", AtEnd: Removed})
	Inventory    = add(Row{Root: VarLib, Pattern: "backup-inventory/NAME.json", AtRename: Follows, AtEnd: Removed})
	Renaming     = add(Row{Root: VarLib, Pattern: "renames/NAME"}) // It is a link to the new name: the rename intent.
)

// "init --from" leaves these empty files. While one is there, health asks for a repeated backup or for messages, unless the
// node has them. The command that turns either off removes its file.
var (
	BackupDue   = add(Row{Root: VarLib, Pattern: "new-start/NAME.backup", AtRename: Follows, AtEnd: Removed})
	MessagesDue = add(Row{Root: VarLib, Pattern: "new-start/NAME.messages", AtRename: Follows, AtEnd: Removed})
)

// These files set a resource up. The file of its configuration is the administrator's, who may call it anything.
var (
	Service = add(Row{Root: Etc, Pattern: "NAME.service.json", AtRename: Blocks,
		Steps: "Run 'urbdadm service OLD remove', rename the resource on all nodes, and repeat 'urbdadm service' for NEW with the options in that file"})
	Schedule = add(Row{Root: Etc, Pattern: "NAME.backup.json", AtRename: Blocks,
		Steps: "Run 'urbdadm backup OLD --every off', make one more backup to its folder, rename the resource on all nodes, " +
			"and repeat 'urbdadm backup --every' for NEW with that folder"})
	_ = add(Row{Root: Etc, Pattern: "KEY.res"})

	_ = add(Row{Root: Units, Pattern: "KEY.wants/urbd@NAME.service", AtRename: Stays,
		Steps: "Run 'systemctl disable urbd@OLD' and 'systemctl enable urbd@NEW', so that the next boot brings the resource up"})
	_      = add(Row{Root: Units, Pattern: "KEY.wants/urbd-promoter@NAME.service"})
	_      = add(Row{Root: Units, Pattern: "KEY.wants/urbd-backup@NAME.service"})
	DropIn = add(Row{Root: Units, Pattern: "KEY.d/urbd-service-NAME.conf"})
	Mount  = add(Row{Root: Units, Pattern: "KEY.mount"}) // Its first line names the resource.
)

// These files of a resource last until a reboot.
var (
	Journal        = add(Row{Root: Run, Pattern: "res/NAME.json"})
	_              = add(Row{Root: Run, Pattern: "res/NAME.garbled", AtEnd: Removed})
	_              = add(Row{Root: Run, Pattern: "notes/.NAME.json"}) // The journal's second copy.
	RequestJournal = add(Row{Root: Run, Pattern: "notes/NAME"})
	Minor          = add(Row{Root: Run, Pattern: "minors/MINOR"})
	Changes        = add(Row{Root: Run, Pattern: "minors/MINOR.changes"})
	Udev           = add(Row{Root: Run, Pattern: "dev/ublkbMINOR"})
	_              = add(Row{Root: Run, Pattern: "nbd/MINOR.sock"})
	_              = add(Row{Root: Run, Pattern: "nbd/by-res/NAME"})
	ConfigLink     = add(Row{Root: Run, Pattern: "drbd-resource-NAME.conf", AtRename: Follows, AtEnd: Removed})
	MinorLink      = add(Row{Root: Run, Pattern: "drbd-minor-MINOR.conf", AtEnd: Removed})
	Handlers       = add(Row{Root: Run, Pattern: "handlers/NAME.json", AtRename: Follows, AtEnd: Removed})
	RepairLock     = add(Row{Root: Run, Pattern: "split-brain-NAME.lock", AtEnd: Removed})
	RepairHold     = add(Row{Root: Run, Pattern: "split-brain-NAME.lock.held-VOLUME", AtRename: Blocks, AtEnd: Removed,
		Steps: "Let 'urbdadm split-brain OLD --keep' come to its end first. If no repair runs or is to be repeated, remove that file"})
	RollbackLock = add(Row{Root: Run, Pattern: "rollback-NAME.lock", AtEnd: Removed})
	Promoter     = add(Row{Root: Run, Pattern: "service/NAME", AtEnd: Removed})
	BackupStatus = add(Row{Root: Run, Pattern: "backup/NAME.json", AtEnd: Removed})
	ChangeLock   = add(Row{Root: Run, Pattern: "../urbd-change.NAME.lock"}) // To remove a lock that is held would let a second command in.
)

// These files belong to the whole node.
var (
	PathRestores = add(Row{Root: VarLib, Pattern: "restore/paths"})
	_            = add(Row{Root: VarLib, Pattern: "bin"})       // The chart copies the tools here.
	_            = add(Row{Root: VarLib, Pattern: "volumes"})   // The CSI driver keeps its disks here, and removes them itself.
	PoolNote     = add(Row{Root: VarLib, Pattern: "pool.json"}) // It tells the CSI driver which pool that folder should have.

	BackupDamage = add(Row{Root: VarLib, Pattern: "backup-damage/KEY.json"}) // It is about a repository, which outlasts its resource.

	NodeKey     = add(Row{Root: VarLib, Pattern: "node-key.json"})
	NodeKeyCopy = add(Row{Root: Run, Pattern: "node-key.json"})

	Notify         = add(Row{Root: Etc, Pattern: "notify.json"})
	NotifyBook     = add(Row{Root: VarLib, Pattern: "notify-book.json"})
	NotifyBookCopy = add(Row{Root: Run, Pattern: "notify-book.json"})
	NotifyStatus   = add(Row{Root: Run, Pattern: "notify-status.json"})
	NotifySocket   = add(Row{Root: Run, Pattern: "notify.sock"})

	_ = addAll(Run, "absent-handlers.json", "adjust.lock", "admin.next", "admin.sock", "connected.json", "crash", "crash.last", "handlers.sock",
		"lock", "max_parallel_resyncs", "namespaces.json", "probe.sock", "supervisor.sock", "upgrade.sock", "views.sock",
		"nbd/keeper", "nbd/turn-keeper")
)

var table []*Row

func add(r Row) *Row {
	table = append(table, &r)
	return &r
}

func addAll(root Root, patterns ...string) (rows []*Row) {
	for _, p := range patterns {
		rows = append(rows, add(Row{Root: root, Pattern: p}))
	}
	return rows
}

// Table returns all rows.
func Table() []*Row { return table }
