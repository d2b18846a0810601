// Package session keeps the pings, timeouts and epochs of one connection.
//
// A Session begins when both streams of a connection are up, and ends when the connection breaks or is given up. It is
// never used for the next connection. So a callback that holds a Session can check HasEnded to see whether its work
// still counts, and no state of one connection leaks into the next.
//
// The package is pure. Times are nanoseconds on the caller's clock, and 0 stands for no time. A method that needs a
// packet to be sent says so in its result.
//
// A Session keeps these invariants:
//
//  1. An end is final. An ended session takes no packet, runs no waiter, and has no timeout for a ping or a conflict.
//     It still says whether the end was agreed on.
//  2. Pings are answered in order, and never more often than they were sent. A waiter runs once, after the answer to a
//     ping that was sent after it began to wait.
//  3. A further ping never extends the timeout of an unanswered one. Any packet on the control stream cancels that
//     timeout, and only RestartTimeout restarts it.
//  4. Each epoch that had writes is closed by one barrier, before any packet of a later epoch. An epoch without writes
//     gets none.
//
// A call that would break one of them panics. A peer that breaks one causes an error.
package session
