// Package mend compares the copies of a range of a volume, and mends those that are unreadable or outvoted.
//
// It is built on looks (package look), and remembers nothing. Several calls may run at once. These rules decide a block:
//
//  1. If all readable copies agree, an unreadable one is mended from them.
//     A copy that fails its stored checksum counts as unreadable. It is called rotten.
//  2. Among copies that differ, one that fits its checksum beats those that have none, unless they are a majority.
//     Any other difference is a dispute. There an administrator names a node, or lets a majority of all configured disks win.
//  3. A readable or rotten copy is overwritten only after it was saved, together with the winner.
//  4. The winner is written only if no disk has changed since the decision. So a mend never undoes a write.
//  5. What was written is read back. A disk that fails that read is given up, unless it is the last good one.
//  6. A disk learns a checksum only from a block on which all good disks agree.
package mend
