// Package nbd serves disks to a guest over NBD (fixed newstyle, on a Unix socket). Unlike QEMU's own disks, these have
// a volatile write cache. After a power cut, a write that was not flushed may be complete, missing or torn.
package nbd
