// Package actlog implements DRBD's activity log. The log tracks the extents of 4 MiB that may have writes in flight,
// and records them on disk in a ring of transactions.
//
//	Begin(first, last) ──► Hot:  write now
//	                   ├─► Cold: write once Durable() >= ticket
//	                   └─► Full: nothing taken; ask again after an End or Committed
//	Prepare(block) ─ Evicted(): their bitmap pages first ─ EvictsUnflushed(): a flush ─ the block, FUA ─► Committed()
//	End(first, last) when the write is known to be done on all nodes
//
// Each extent in the log occupies a slot. An extent that no request uses any longer stays in the log, also on disk,
// until its slot is needed. Further writes to that extent therefore need no transaction. A slot changes its extent
// in two steps: Begin chooses the slot, and a transaction makes the change durable. While one transaction is being
// written, the log collects changes for the next.
//
// After a crash, Replay reads from the ring which extents were last in the log. Those extents have to be
// resynchronised.
//
// The package is pure, deterministic, and does not allocate after New.
package actlog
