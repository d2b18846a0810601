package ublk

// Use is how a disk is used.
type Use struct {
	Open       bool // by whatever means
	Descriptor bool // a process has one
	Writable   bool // one of them is for writing
	// KernelWrites says that a file system is mounted for writing, or that a writable device is stacked on the disk.
	// Such a user need not write for a long time, as Btrfs does not.
	KernelWrites bool
}

// Writes reports whether some user has the disk open for writing.
func (u Use) Writes() bool { return u.Writable || u.KernelWrites }
