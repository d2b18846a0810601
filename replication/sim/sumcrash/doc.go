// Package sumcrash lives one disk with a checksum.Guard through many crashes, from one seed.
//
//	life ── requests of all kinds, Settle, Stop, moves, crashes, release 0.5, other programs
//	  checksum.Guard ── memory: often the least that it may get
//	  disk ── sparse, with a volatile cache and real meta data; a few have more regions than the label has bits
//	  peers ── in sync or a target, with or without a sum, equal or different, silent or away
//	  knowledge ── which blocks must have a sure sum, and which a hint
//
// The disk does and reports its operations in any order. It fails reads, writes and flushes, misreads a bit, and corrupts data. A
// failed flush or durable write may drop the cache. A power cut keeps any of the sectors that were cached or in flight.
//
// The judges know of the Guard only what it does to the disk, to its memory and to its peers. They demand this:
//
//   - Each sure sum fits its block. A block fails its sum only if it has been corrupted, or the disk has dropped a write and not yet
//     said so. Corruption that was found lasts beyond a write of a part of the block.
//   - No corrupt or misread block that must have a sum is served, or taken for a hole. Nor is any other one served while a
//     peer answers with a copy that fits its own sum or our stored hint.
//   - The Host hears of wrong data that are served unverified, and such a block is not replaced afterwards.
//   - A block must have its sum after a whole write, a zeroing, a request to Learn or a Relearn, until something else changes
//     it or an error touches its sums. Two changes at one time spoil only the blocks that they share.
//   - A crash may make hints only of the regions that the label lists, and loses no stored sum of data. A move loses none,
//     and only a shrinking disk makes hints of its last region. A survey names each page in which data have no sure sum.
//   - All sums are stored and every region is closed after Settle, and after a time without changes.
//   - A discard of a region without sums writes nothing to the area.
//   - Every request ends without the help of a timer, and only reads wait for a peer unless the memory is used up. The
//     Guard gives back the memory that others need.
//
// The judges keep their own list of the blocks that must have a sure sum or a hint, because a Guard that forgot all of them
// would raise no false alarm.
//
// The model has no second read that is wrong too, no corruption or misread while a disk learns on its own word, and no write that
// is torn within a sector. Its checksums are damaged only while no daemon runs. It plays the core's part in a question, so
// only the simulator shows that the right peers count.
package sumcrash
