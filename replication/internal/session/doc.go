// Package session keeps the pings, time-outs and epochs of one connection.
//
// A Session begins when both streams of a connection are up, and ends when the connection breaks or is given up. It
// is never used for the next connection. So whoever holds a Session knows by HasEnded whether its work still counts,
// and nothing of one connection can leak into the next.
//
// The package is pure. Times are nanoseconds on the caller's clock, and 0 stands for no time. A method that needs a
// packet to be sent says so in its result.
//
// A Session keeps these invariants:
//
//  1. An end is final. An ended session hears nothing, runs no waiter, and has no time-out for a ping or a conflict.
//     It still says whether the end was agreed on.
//  2. Pings are answered in order, and never more often than they were sent. A waiter runs once, after the answer to a
//     ping that was sent after it began to wait.
//  3. A further ping never puts off the time-out of an unanswered one. Any packet on the control stream ends it, and
//     only Reprieve starts it anew.
//  4. Each epoch that had writes is closed by one barrier, before any packet of a later epoch. An epoch without writes
//     gets none.
//
// A call that would break one of them panics. A peer that breaks one gets an error.
package session
