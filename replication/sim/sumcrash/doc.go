// Package sumcrash lives one disk with a checksum.Guard through many crashes, from one seed.
//
//	life ── requests of all kinds, Settle, Stop, crashes, other programs
//	  checksum.Guard ── memory: often the least that it may get
//	  disk ── sparse, up to 15 GiB, with a volatile cache and real meta data
//	  judge ── which blocks must have a sum
//
// The disk does and reports its operations in any order. It fails reads, writes and flushes, misreads a bit, and rots. A
// failed flush or durable write may drop the cache. A power cut keeps any of the sectors that were cached or in flight.
//
// The judges know of the Guard only what it does to the disk and to its memory. They demand this:
//
//   - Each sum that a crash leaves behind fits its block. A block fails its sum only if it has rotted, or the disk has
//     dropped a write and not yet said so.
//   - No rotten or misread block that must have a sum is served, or taken for a hole.
//   - A block must have a sum after a whole write or a request to Learn, until something else changes it or an error
//     touches its sums. A crash may lose only the regions whose index is void, and a survey has to name those.
//   - Every region is closed after Settle, and after a time without changes.
//   - Every request ends without the help of a timer. The Guard gives back the memory that others need.
package sumcrash
