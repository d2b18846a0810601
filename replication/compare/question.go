package compare

// This file has what a disk's checksums and the core say to each other about an unverified block, which is one that the
// disk has no trusted checksum for. Unlike a comparison, a question locks no range, and asks one peer at a time.

// QuestionBlocks is how many blocks of 4 KiB one question covers at most. A mask has a bit for each of them.
const QuestionBlocks = 64

// Opinion names to the engine the digest by which a disk answers a question. The package checksum makes and reads it.
const Opinion = "opinion"

// Unverified names blocks that our disk cannot vouch for.
type Unverified struct {
	First  uint64 // The number of the block that bit 0 stands for.
	Blocks uint64
	Asked  uint32 // A bit for each node that has been asked about these blocks.
}

// Prospect names the peer that can be asked next about Unverified blocks. Its masks are subsets of Unverified.Blocks.
type Prospect struct {
	Node   uint8
	Counts uint64 // The copies of Node count for these blocks. If there are none, nobody is left to ask.
	Final  uint64 // No other disk can ever have a better copy of these blocks.

	// IsTarget is false if the disk of Node is in sync or is our resync source, so that a difference is damage. Otherwise Node
	// is the target of our resync and has every answered write, so that its copy may be as right as ours.
	IsTarget bool

	OutlastsCrash bool // Some peer's disk is in sync and has every answered write, so its copies would count even after we crash.
}

// Question asks the node of a Prospect for its Opinion of the blocks from the first to the last one that count.
type Question struct {
	ID uint64
	Prospect
	First     uint64 // As in Unverified.
	WantsData bool   // It asks for the data instead.
}

// Answer ends a Question. It is empty if the peer has not answered in time, or if its copies count no longer.
type Answer struct {
	ID      uint64
	Opinion []byte
	Buf     uint32 // The engine's buffer with the data, or 0. The core frees it in the same Effects.
}
