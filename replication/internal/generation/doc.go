// Package generation tracks the data generations of a volume: which one applications see, whether a new one is due, and
// whether writes have to wait for it.
//
// A Tracker lives as long as its volume. It outlasts disks and connections, and so remembers what a lost disk had and
// what it has missed. The zero value describes a volume that has no disk and has heard from no peer.
//
// The exposed generation is the one in which this node reads and writes, as in DRBD. The shown generation is the same,
// except while a new one is being stored.
//
// The package is pure, and changes only memory. The caller supplies random numbers, has the superblock written, and
// informs the peers.
//
// A Tracker keeps these invariants:
//
//  1. A generation becomes due only for a cause that has a method of its own (due.go). It stays due until a generation
//     begins that all lacking nodes will miss, or until its cause has passed.
//  2. HoldsWrites is true from the moment at which a generation is wanted until it is stable, or the attempt has ended.
//     No write that some disk lacks is answered meanwhile.
//  3. Shown never names a generation that no disk may have. While a new one is being stored it names the one before,
//     and applications go back to that one if the attempt fails.
//  4. In a cluster a generation begins in stages, which follow each other in order (Stage, NextStep). A pair has no
//     stages: its generation begins at once (BeginAlone), and only the superblock is awaited.
//  5. A handshake or the end of a resync uses only generations that the peer has announced over this connection.
//
// A call that would break 2, 4 or 5 panics.
package generation
