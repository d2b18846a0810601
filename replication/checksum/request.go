package checksum

// This file has what a Guard and its caller say to each other.

// Plan says where a disk keeps its sums, and under which seal.
type Plan struct {
	Area
	Label
	IsNew bool // The seal has just been drawn. The Guard writes the label, and knows that no index counts.
}

// Kind says what a request asks for.
type Kind uint8

const (
	Read    Kind = iota
	Examine      // A Read whose result says whether a block that is not zero lacks a sum.
	Learn        // A Read that gives such blocks a sum. The caller knows that all good disks agree on them.
	FindHole
	Write
	Discard
	WriteZeroes
	Clear
	Flush // Only the Guard asks for this. Its caller's flushes go past it.

	// The kinds from here on need no operation on data.

	Lookup // Mem gets the sums of the blocks, as At reads them. A block that is being changed has none.
	Forget // The sums of the blocks become unknown.
	Survey // The result says whether the region at Off has lost sums. A survey of all regions in order completes Stats.Known.
	Learnt // The region at Off no longer counts as one that has lost sums.
	Probe  // The result says whether any block has a sum. It reads only the pages that the range covers in part.
)

func (k Kind) reads() bool { return k <= Learn }

func (k Kind) needsDisk() bool { return k <= Flush }

// changesData reports whether the data or the sums of a request's range are other ones afterwards.
func (k Kind) changesData() bool { return k >= Write && k <= Clear || k == Forget }

// changesRegion reports whether a request may change a page or an index.
func (k Kind) changesRegion() bool { return k.changesData() || k == Learn || k == Learnt }

// needsEachPage is false for the kinds that take a page as a whole if they cover it, and so need not read it.
func (k Kind) needsEachPage() bool { return k.reads() || k == Write || k == Lookup }

// MostBytes is the size of the largest request that needs each of its pages. Other requests may have up to 4 GiB.
const MostBytes = 128 << 20

// Request is an operation on a range of the disk, in bytes.
type Request struct {
	ID       uint64
	Kind     Kind
	FUA      bool
	MayUnmap bool
	Off      uint64
	Bytes    uint32 // Survey and Learnt ignore it.
	Mem      []byte
}

// Result is the end of a request.
type Result struct {
	Errno  int32
	Lacks  bool // For Examine and Survey.
	HasAny bool // For Probe.
}

// These are the errnos that a Guard makes itself. They are those of Linux.
const (
	ErrnoMismatch int32 = 84  // EILSEQ: a block does not fit its sum.
	ErrnoNoHole   int32 = 6   // ENXIO: FindHole has found sums in its range.
	ErrnoStopped  int32 = 125 // ECANCELED: a request about sums has met Stop.

	errnoNoSpace int32 = 28 // ENOSPC is the disk's word that no earlier write was lost.
)

// IO is an operation that a Guard needs of its disk. Its Kind is none of Examine and Learn.
type IO struct {
	Request
	IsOwn bool // It is in the Guard's memory. Otherwise it is the caller's request, with the same ID.

	job  job
	op   *op
	slot *slot
}

// job says what an IO is for.
type job uint8

const (
	passing job = iota
	readingEdge
	readingAgain
	loading
	opening
	writingPage
	flushing
	writingIndex
	writingLabel
)

// Host does the I/O of a Guard, and hears its results. It may call the Guard from within these methods.
type Host interface {
	// Issue gives an operation to the disk. The Host calls Guard.Done at its end.
	Issue(*IO)
	// Finish ends a request.
	Finish(id uint64, r Result)
	// Mismatch names a block that has failed its sum twice. Its read ends with ErrnoMismatch next.
	Mismatch(off uint64)
	// FlushFailed says that the disk has failed a flush of the Guard, and so may have lost other writes.
	FlushFailed()
	// Now returns the time in ns.
	Now() int64
}

// LeastBlocks is the memory that each Guard is sure to get. It is enough for the largest request.
const LeastBlocks = 48

// Memory gives a Guard the memory for its I/O.
type Memory interface {
	// Take returns one block, or nil. It succeeds while the Guard has fewer than LeastBlocks.
	Take() []byte
	// Give takes a block back.
	Give([]byte)
	// Surplus returns how many blocks the Guard should give back, because others need them.
	Surplus() int
	// Scratch returns the same three or more blocks at each call.
	Scratch() []byte
}

// Stats say how far a disk is protected.
type Stats struct {
	Seal        uint64
	Bytes       uint64 // The size of the data that can have sums.
	Surveyed    uint64 // Known counts the blocks below this byte.
	Known       uint64 // How many blocks have a sum.
	Mismatches  uint64 // How often a block has failed its sum.
	CachedBytes uint64
	OpenRegions int
}
