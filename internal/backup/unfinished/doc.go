// Package unfinished records the restores that have not ended, so that nobody mistakes a partly restored volume for a
// consistent one.
//
//	urbdadm restore --CmdRestore--> Manager of the Primary --notes--> Managers of its peers
//	                                  |                                 |
//	                                  /var/lib/urbd/restore/NAME.json, on each node with a disk
//
// The record of a resource is a control.Restore, and the one with the highest Version wins. These are the rules:
//
//   - Record first. The command writes nothing before its own node and each connected peer have stored the beginning.
//   - Catch up before ending. A node accepts a beginning from any peer at once. It accepts an end only if its own data cannot be partly restored, so a node that was cut off meanwhile has to resync first.
//   - The record follows the data. The file counts only for the disks that it names, and a node forgets the record when it has neither those disks nor a peer.
//   - Corrupt means unfinished. An unreadable file counts as an unfinished restore, until a peer with the same data says otherwise.
//   - No record, no good data. A disk that may be partly restored does not count as good until its node has stored the record, or the restore has ended. A node that cannot store it pauses its resyncs, and invalidates its disk if it has joined in the middle.
//
// manager.go applies these rules, and files.go has the stored forms. A restore to a file or to a disk involves no
// daemon, and the command itself stores a Path for it.
package unfinished
