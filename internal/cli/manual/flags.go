package manual

import "cmp"

// flagSentences explains the flags of urbdadm and urbdsetup. A key with the name of a command goes
// before the flag alone. The table of options explains those that a configuration file may hold too.
var flagSentences = map[string]string{
	"--yes":   "Do not ask before a step that stops I/O, or that gives up data or the guarantee against lost writes.",
	"--force": "Do not ask before the meta data are changed.",
	"--quiet": "Has no effect. It is accepted because scripts for DRBD give it.",

	"--skip-disk":       "Leave the lower disks as they are: attach, detach and change none.",
	"--skip-net":        "Leave the connections as they are: add, remove and change none.",
	"--tentative":       "Only find out whether a resync would follow and in which direction, log that, and disconnect.",
	"--discard-my-data": "After a split brain, give up the changes of this node and take the peer's data.",

	"--bitmap": "(no effect yet) With no, the disk would keep no bitmap of changed blocks.",

	"--max-peers":            "Make room for this many other nodes with a disk. The default is the number in the configuration.",
	"--peer-max-bio-size":    "The largest request that the peer is known to take, in bytes.",
	"--al-stripes":           "Spread the activity log over this many stripes, for meta data on a striped RAID.",
	"--al-stripe-size-kB":    "The size of each stripe of the activity log, in KiB.",
	"--effective-size":       "Record this size of the volume, as if the nodes had agreed on it.",
	"--bitmap-block-size":    "How much data one bit of the bitmap stands for: a power of two from 4k to 1M.",
	"--diskful-peers":        "The node ids that count as having been seen with a disk, such as 1,2.",
	"--initial-current-uuid": "Begin with this data generation. Disks that begin with the same one count as equal.",
	"--consistent":           "Mark the data on the disk as consistent.",
	"--uptodate":             "Mark the data on the disk as UpToDate, so that the node can become Primary.",
	"--peers-outdated":       "Record that the data of all peers are Outdated.",
	"--rotate-uuids":         "Begin a further data generation at once, so that this disk is newer than those with the initial one.",
	"--initialize-bitmap":    "With set-all, mark all blocks as out of sync. With zeroout or pwrite, mark none, even in a conversion.",
	"create-md --peers":      "The node id of the peer whose bitmap slot a conversion to v08 keeps.",
	"--bitmap-slots":         "The number of the bitmap slot that a conversion to v08 keeps.",
	"--output-format":        "How the superblock is printed. The default is json.",

	"primary --force":       "Declare the data of this node good although they are not known to be. Peers are overwritten with them.",
	"secondary --force":     "Demote although the device is in use or I/O is suspended. Its users get I/O errors.",
	"detach --force":        "Give the disk up without waiting for it, also if it is the last good copy.",
	"disconnect --force":    "Drop the connection without asking the peer. The peer counts this node as lost.",
	"del-peer --force":      "Drop the connection without asking the peer. The peer counts this node as lost.",
	"--diskless":            "The node is meant to have no disk: it goes on as a client, and is not reported as faulty.",
	"repair-md --tentative": "Only report what is wrong, and write nothing.",

	"--sync-from-peer-node-id": "Take the data from the peer with this node id.",
	"--reset-bitmap":           "With no, copy only the blocks that are marked as different, such as those that verify found.",

	"--size":                  "Give the volume this size instead of all that the lower disks offer.",
	"--assume-peer-has-space": "Grow although a peer can't be asked how large its disk is.",
	"resize --keep-data":      "Do not zero the new space. It then shows what the disk of the Primary holds there.",
	"--assume-clean":          "Neither zero nor synchronise the new space. Use it only if that space is equal on all disks.",

	"--statistics": "Also show sizes and counters.",
	"--color":      "When to use colours: always, never or auto.",
	"--json":       "Print the status as JSON, for programs.",
	"--watch":      "Keep showing the status as it changes, until q is pressed.",

	"--start": "Begin at this offset. Without it the verify goes on where the last one stopped.",
	"--stop":  "End at this offset.",

	"--clear-bitmap": "Declare the disks equal without a resync. Use it only for new disks whose content does not matter.",
	"--force-resync": "Make this new disk the source of the first resync, without a promotion.",
	"--bdev-freeze":  "With no, do not freeze the file systems on the device first.",

	"--verbose":                "Show all fields, also those that have their usual values.",
	"--set-defaults":           "Give the options that are not named their default values.",
	"--keep-record":            "Keep the record even if too few of its voters are left. adjust forgets nodes in this way.",
	"--only-key":               "Forget only the key by which the peer is recognised, as 'urbdadm accept-peer' does.",
	"--overwrite-data-of-peer": "This is an old name of --force.",
	"show --json":              "Print the configuration as JSON, for programs.",
	"--show-defaults":          "Also show the options that have their default values.",

	"--timestamps": "Begin each line with the time.",
	"--now":        "Print the present state and exit, without waiting for changes.",
	"--poll":       "Print the changes only when a line with n arrives on standard input. Use it with --now.",
	"--full":       "Print all fields of an object in each change. It implies --statistics.",
	"--diff":       "Print each change as OLD->NEW.",
	"--rcvbuf":     "Use a receive buffer of this many bytes, so that a slow listener loses no events.",

	"--wfc-timeout":          "Give up after this many seconds. With 0, wait for ever.",
	"--degr-wfc-timeout":     "Give up after this many seconds if the peer was missing already before this node went down.",
	"--outdated-wfc-timeout": "Give up after this many seconds if the peer's data are known to be Outdated.",
	"--wait-after-sb":        "Go on waiting after a split brain has been found.",
}

// FlagHelp returns the sentence that explains a flag of a command, or "" if there is none.
func FlagHelp(command, flag string) string {
	return cmp.Or(flagSentences[command+" --"+flag], flagSentences["--"+flag])
}
