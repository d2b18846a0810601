// Package transfer chooses and paces the blocks of one resync or verify, and knows which answers still count.
//
// A Resync or a Verify begins when the replication state enters it, and ends when that state is left. It is never used
// for the next one. Each request and each late callback holds the Lifetime of its transfer. If HasEnded is true, the
// answer only frees its buffer, and clears no bit. An ended transfer stays with its peer device until the next one
// starts, for its statistics and for what StartResync and StartVerify take over.
//
// Traffic lives as long as the connection. It has the requests and acks in flight, which may outlast their transfer. On
// the wire an ack does not name its resync, so Traffic says for each block whether its ack counts.
//
// The package is pure. Times are nanoseconds on the caller's clock. The caller owns the bitmap, sends the packets,
// chooses the source, and decides when a resync is complete.
//
// These invariants hold:
//
//  1. A peer device has at most one Resync and one Verify that have not ended. An end is final.
//  2. Only an active transfer asks for blocks. A target is not active until its new state is stored.
//  3. A target that has a bit set behind its position makes another pass.
//  4. An ack never clears the bit of a write that came after its block was read.
//  5. Each sector that was asked for is accounted for once, and each block of a verify has one result.
//
// A call that would break 1, 2 or 5 panics.
package transfer
