// Package openers finds out whether anybody has a ublk disk open.
//
// The ublk driver tells its server nothing about opens, and the kernel shows a disk's count of
// openers nowhere. Many users have neither a descriptor nor an exclusive claim: the NVMe target,
// LIO's fileio store, a program that has mapped the disk. But the kernel does one thing at the last
// close of a disk and at no other close: it empties the disk's page cache, and for that it waits
// for pages that are being read (blkdev_put_whole and kill_bdev in block/bdev.c). An inquiry makes
// use of that:
//
//	helper process                       daemon
//	opens the disk
//	the page cache has pages? ---------> somebody else has the disk open
//	starts to read one page ahead -----> the Trap catches this read, the marker, and holds it
//	closes the disk
//	  close returns -------------------> somebody else has the disk open
//	  close waits for the marker ------> nobody has; the Trap answers the marker with zeroes
//
// The marker needs no data, so an inquiry works on a Secondary, while I/O is suspended, and without
// any disk. Nobody ever sees the zeroes: the last close holds the disk's open_mutex until it has
// dropped the page. A page that is being read can't be evicted either, so lack of memory does not
// falsify the answer. The helper learns where its close waits from its own kernel stack.
//
// If somebody else has the disk open, the marker has to be answered truthfully. It is read like any
// other page if the node can serve reads, and is then dropped from the cache. Otherwise it fails;
// its page stays in the cache without data, and answers the next inquiries without another error.
//
// A Tracker runs the inquiries. It also keeps what can be known cheaply: the mounts of the daemon's
// namespace, devices that are stacked on a disk, and the processes that fanotify has reported as
// openers. That knowledge supplies names and the mode of an open, and it spares inquiries. It is
// never taken as proof that a disk is closed.
package openers
