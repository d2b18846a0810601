// Package uring is the io_uring of one engine thread.
//
//	handler --Ring.SQE().Write(...).SetToken(t)--> submission queue
//	                                                    |  Ring.SubmitAndWait: the only system call
//	handler <--Complete(t, res, flags)-- Ring.Dispatch <-- completion queue
//
// A Ring belongs to one OS thread: the goroutine that makes it must be locked
// to its thread (runtime.LockOSThread) before New, and every method but
// Waker.Wake is called from there.
// Whoever wants completions plugs in as a Handler and gets a Kind, which it
// puts into the Tokens of its submissions.
//
// What the kernel is handed (buffers, message headers, iovecs, timespecs) must
// stay in place until the completion: take it from a Mem, which is not Go heap.
//
// Nothing here allocates after New.
package uring
