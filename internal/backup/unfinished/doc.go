// Package unfinished remembers the restores that have not ended, so that nobody takes half a volume for a whole one.
//
//	urbdadm restore --CmdRestore--> Keeper of the Primary --notes--> Keepers of its peers
//	                                  |                                |
//	                                  /var/lib/urbd/restore/NAME.json, on each node with a disk
//
// The record of a resource is a control.Restore, and the version with the highest turn counts. These are the rules:
//
//  1. The command writes nothing before its own node and each connected peer have stored the beginning.
//  2. A node takes a beginning from any peer at once. It takes an end only if its own data cannot be those of the middle:
//     a node that was cut off meanwhile has to catch up first.
//  3. The record belongs to the data. The file counts only for the disks that it names, and a node forgets what it knows
//     when it has neither those disks nor a peer.
//  4. A file that cannot be used counts as an unfinished restore, until a peer with the same data tells otherwise.
//  5. A disk that may have a part of a restore does not count as good data until its node has stored the record, or the
//     restore has ended. A node whose write fails pauses its resyncs, and invalidates its disk if it has joined in the middle.
//
// A restore to a file or to a disk concerns no daemon. The command itself keeps a Path for it.
package unfinished
