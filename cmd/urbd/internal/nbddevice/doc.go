// Package nbddevice makes a block device, /dev/nbdN, of a volume's socket, and keeps it connected.
//
// When its server is gone, the kernel's NBD client can wait for a new connection and resend the unanswered requests. It
// cannot make that connection itself, so this package does.
package nbddevice
