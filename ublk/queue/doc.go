// Package queue serves one ublk hardware queue as a handler on an engine's ring.
//
//	kernel --descriptor + completion--> Queue --Request--> Sink (the engine)
//	kernel <--COMMIT_AND_FETCH-- Queue.Complete(tag, res) <---+
//
// A tag is with the kernel (armed: it has a FETCH or COMMIT_AND_FETCH of ours), with us (owned: its Request was
// delivered), or gone (the kernel said ABORT). Each armed tag has a buffer. A WRITE's data are in it at delivery, and a
// READ's data are taken from it during the commit. From Complete on the buffer is the kernel's again.
//
// New reserves the memory. FetchAll arms every tag, and its thread stays the queue's daemon. Then another thread sends
// START_DEV or END_USER_RECOVERY, and requests arrive. After STOP_DEV the kernel returns the idle tags with ABORT, and
// the owned ones once we have completed them. Sink.Drained says that all tags are back, and only then may Close be
// called.
package queue
