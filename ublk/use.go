package ublk

// Use is how a disk is used.
type Use struct {
	Open       bool // The disk is open, by whatever means.
	Descriptor bool // A process has a descriptor of the disk.
	Writable   bool // One of those descriptors is open for writing.
	// KernelWrites says that a file system is mounted for writing, or that a writable device is stacked on the disk.
	// Such a user need not write for a long time, as Btrfs does not.
	KernelWrites bool
}

// Writes reports whether some user has the disk open for writing.
func (u Use) Writes() bool { return u.Writable || u.KernelWrites }
