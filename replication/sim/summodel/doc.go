// Package summodel is an exhaustive model of a planned design for checksums that survive a crash. It does not model the code
// that ships, and it runs none of that code: replication/checksum still stores its checksums lazily. The model is in the test
// files, so no program contains it.
//
//	go test ./replication/sim/summodel -v -run TestPlantedBugsAreFound
//
// prints the shortest history of each planted bug.
//
// # The design
//
// Before a flush counts, the checksum of every write that it covers is stable too, in the log or in its page. After a power
// cut, a stored checksum therefore belongs to the block's last flushed content or to a later write. So any copy that matches
// the disk's own checksum is safe to take, from any peer. A page is in one of three states, which its index stores:
//
//   - In a trusted page, a mismatch is corruption. The read fails and raises an alarm.
//   - A page is unconfirmed if its region was open at a power cut. A block that fails its checksum is fetched from the peers.
//     A copy that matches replaces the block, and otherwise the disk adopts its own block. Both are durable before anybody sees
//     the block, and a write cancels a fetch that is pending.
//   - An untrusted page may be stale, so it never chooses a copy, not even for a bad sector, and never fails a read. A page
//     becomes untrusted by damage, a failed flush, lost shared memory, or as a hint of release 0.6.
//
// A write notes its checksum in shared memory before it starts, so that a daemon's crash does not lose the checksum. A page
// counts only once its older records in the log are durably void, and records are voided only after their page is stable.
//
// # Rules that the invariant does not imply
//
// The design fails without each of these rules. The name of the planted bug that shows the failure follows the rule.
//
//  1. The index names a page as stored, or as trusted again, only after that page is stable, which takes a flush between the two
//     writes. Otherwise a power cut revives the checksums that the page had before it was uniform or untrusted
//     (indexBesidePage, trustsBeforePageIsStable). A page is uniform if it is all zeroes or all discarded.
//  2. The mark that 0.6 drops is in the superblock. 0.6 writes to a region that a crash has left open without writing the label
//     (markInLabel). Without the mark, the log is void and unconfirmed pages are untrusted, also in closed regions
//     (replaysAfter06, unconfirmedOutlasts06).
//  3. The replay goes on past a missing record, but a damaged record makes the open regions untrusted, because a flush may have
//     counted on it (replayStopsAtGap, replaySkipsDamage). To tell damage from a torn write, each sector of the log has its own
//     hash. A torn index makes its pages untrusted too (tornIndexCounts).
//  4. The shared memory also has the hash and the state of each page of an open region. A flush stores a page without its index,
//     so nothing else finds a damaged page after a daemon's crash (hashDiesWithDaemon).
//  5. Unconfirmed is a stored state, which outlasts the close of the region, and which 0.6 reads as a hint
//     (closeForgetsPowerCut, unconfirmedIsNoHint).
//  6. An attach reads each block that has a note. If the note does not match, the block has no checksum (trustsNotes). A flush
//     drops only the notes of the writes that it covers (flushDropsLaterNotes).
//  7. A block that fails an untrusted checksum is served only once that state is stable, also when the page becomes untrusted
//     while the disk is in use (servesBeforeDistrustIsStable).
//  8. A partial write to a block that fails its checksum in an unconfirmed page fetches the block first (partSkipsFetch). A
//     partial write to a corrupt block leaves a taint that is computed from the block's new content. After a power cut, one taint
//     for all contents either fails a good block or lets known corruption out (fixedTaintFailsReads, fixedTaintIsAdopted).
//
// # The model
//
// The model has one disk with one region, whose one page covers one or two blocks of two sectors. The data, the page, the index
// and the log lie in a volatile cache, or in two if the meta data are external. One write, one flush and one fetch can be under
// way together, and a fault can come between any two of their operations. The peers are not modeled as disks. They may send any
// copy that matches, however stale the checksum is, or another copy, or nothing.
//
// The judge demands that the disk cannot be told from a plain disk with a volatile cache, which is what replication expects:
//
//   - No flushed write is lost or undone, no answered write is lost while the cache lasts, and what a read has seen of a flushed
//     block does not change.
//   - No read fails on a good block, and no good block raises an alarm, also if an unflushed write is undone.
//   - Corruption gets out only if the block had an unflushed write at a crash, if no peer supplies it after a power cut, or if
//     it has no trusted checksum.
//
// The search visits every state of many small configurations. It tells states apart by a hash of 64 bits.
//
// # What the model leaves out
//
//   - It has no replication, time limits or progress. A read waits for good if the flush of rule 7 or of an adoption never
//     succeeds. The repair of a corrupt block takes only a copy that matches.
//   - It has no views, changed-block tracking, saving of replaced blocks, resizes, or kernel DRBD.
//   - It has no second page or region, so the log is always voided as a whole, and it has no blocks that were never written.
//   - Writes do not overlap, and neither do flushes. Writes of data, the label and the superblock never fail. A flush fails only
//     while no data are being written, and it drops the cache at once or never. A failed write of a record leaves a gap in the
//     log, and does not make the page untrusted.
//   - A write with FUA counts as a write and a flush. On a disk without a cache, the checksum is written after the data.
//   - A page and its hash in the shared memory change in one step, and so do the label and the superblock at an attach.
//   - Damage leaves garbage. The disk never drops a write silently, and never brings back an older page or record. Such a fault
//     in an open region, together with a power cut, can undo a flushed write.
//   - Corruption hits only the sector that partial writes leave alone. A partial write that happens to cover all the corruption
//     would leave a good block tainted.
//   - Release 0.6 is an outline that never asks a peer, and that writes the superblock before it serves anything. To 0.6, a
//     replacement that a crash has interrupted is an unflushed write.
package summodel
