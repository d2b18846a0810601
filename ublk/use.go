package ublk

// Use is how a disk is used.
type Use struct {
	Open       bool // by whatever means
	Descriptor bool // a process has one
	Writable   bool // one of them is for writing
}
