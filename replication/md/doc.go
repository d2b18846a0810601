// Package md computes where DRBD's meta data lie on disk, and encodes and decodes their superblock.
//
//	internal:  │ data …            │ bitmap │ activity log │ superblock │   last aligned 4 KiB of the data device
//	external:  │ superblock │ activity log │ bitmap …                   │   a device of its own, or 128 MiB of one
//
//	attach:  Locate ─ read 4 KiB ─► Decode ─► Check ─► Layout
//	         Unclean and PrimaryInd: read Layout.AL ─► actlog.Replay
//	         read Layout.Bitmap page by page ─► bitmap.DecodePage ─► Apply what was replayed
//
// A Superblock has the fields of DRBD 9. Version V08 has one peer, which has no node id. That peer's record is at
// index 0 until Assign moves it to the peer's node id. The package is pure: it uses no I/O and no clock.
package md
