// Package kept has the one table of the files that a node keeps, and all that is done to the files of a resource together.
//
// A feature that stores something adds a Row to table.go, and takes its path from that row. It needs no code for a rename or
// for destroy, because these go by the row. Package stored says how the content of a file is read and written.
//
// These are the rules:
//
//  1. A file belongs to the resource whose name is in its path.
//  2. A rename is noted before its first move, and the note goes after the last one. Whichever of the two names comes up after
//     a crash gets all the files (Settle).
//  3. No resource inherits a file. What an earlier resource has left under a name is removed, or set aside under a name
//     such as "demo~20260302-191502", which no resource can have.
//  4. Saved blocks may be the only copy of some data. Only Wipe deletes them.
//  5. The daemon writes a resource's files through its Home, so that no write crosses a rename.
package kept
