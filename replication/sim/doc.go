// Package sim drives whole clusters of shipped cores in one goroutine, from one
// seed: disks, network, clock, applications and operators are fake.
//
//	World ── clock, one queue of events, the seed
//	  Node ── replication.Core, restarted at will
//	    Volume ── Disk: data and meta data with a volatile cache, torn writes, errors
//	           └─ tags: what an application has in flight, and its memory
//	    link ── session: two streams, packets encoded and decoded by transport/wire
//	  Oracle ── per sector: which values a read may return
//
// A sector of data is one number, so that a disk of 16 MiB is an array of 32768
// words. Meta data are real bytes, written by the core, read back by
// replication/md/mdfile as the daemon does.
//
// The simulator reads the memory that an effect refers to only when a real disk or TCP would read it, and overwrites
// that memory as soon as the core has given it back. A buffer that is used too long therefore shows up as wrong data.
package sim
