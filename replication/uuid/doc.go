// Package uuid compares generation UUIDs to decide which node has the newer data, and updates the UUIDs when the
// generation changes.
//
//	own meta data ──► Gen ─┐
//	                       ├─► Compare ─► Verdict ─► Handshake ─► Outcome: source, target, nothing, disconnect
//	P_UUIDS ────────► Gen ─┘    (rules 10..100)       (disk states, after-sb, rr-conflict)
//
//	contact lost, promotion, resync start and end ──► Gen.NewCurrent, SetBitmap, … ──► superblock
//
// A current UUID names a generation of data. When a node writes data that its peer does not get, the node takes a
// new current UUID and keeps the old one as its bitmap UUID. The bitmap then marks the blocks that differ from that
// older generation. Once a resync has removed the differences, the bitmap UUID moves into the history.
//
// The rules here are those of protocol levels below 110 (DRBD 8.4), which have one peer, one bitmap UUID and two
// history entries. The per-peer rules of levels 110 and up are in replication/internal/uuid9.
//
// The package is pure: it uses no I/O, no clock and no randomness. The caller supplies new UUIDs, which must be 64
// random bits. All changes are made in memory. The caller must write the superblock before it does anything that
// relies on a change.
package uuid
