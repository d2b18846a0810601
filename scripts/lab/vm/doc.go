// Package vm boots a throw-away machine with a pinned Debian kernel and runs one
// command in it, as root, on a copy-on-write view of this machine's files.
//
//	host                                   guest
//	/                  --9p, read-only-->  lower layer of /, writes go to tmpfs
//	working directory  -------------->     /checkout too: a plain path wherever it lies
//	kernel's modules   --9p, read-only-->  /lib/modules/VERSION
//	result directory   <--9p, rw------->   /result (script in, status and files out)
//	-share DIR         <--9p, rw------->   DIR, same path
//	stdout, stderr     <--virtio ports--   the command's output, as it is written
//	console.log        <--ttyS0---------   the kernel's messages
//
// QEMU runs with plain emulation unless told otherwise, so any machine can be
// the host. Every guest has its own directory and process: many may run at once.
package vm
