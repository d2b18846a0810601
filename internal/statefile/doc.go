// Package statefile has the one table of the state files of a node, and the operations on all files of a resource:
// rename, removal and wiping.
//
// A feature that stores something adds a Row to table.go, and takes its path from that row. It needs no code for a
// rename or for destroy, because these go by the row. Package stored says how the content of a file is read and
// written.
//
// These are the rules:
//
//   - Ownership: a file belongs to the resource whose name is in its path.
//   - Rename intent: a rename is recorded before its first move, and that record is removed after the last one. Whichever
//     of the two names comes up after a crash gets all the files (FinishRename).
//   - No inheritance: what an earlier resource has left under a name is removed, or set aside under a name such as
//     "demo~20260302-191502", which no resource can have.
//   - Saved blocks may be the only copy of some data. Only Wipe deletes them.
//   - The daemon writes a resource's files through its Home, so that no write races with a rename.
package statefile
