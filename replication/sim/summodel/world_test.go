package summodel

// This file has the state of the model, and lists the steps that change it.

// config says what can happen. Every count limits how often something happens in one history.
type config struct {
	blocks  int // One or two blocks share the page. The default is one.
	records int // The log has room for so many records. Without a log the design is that of step 1.

	writes        uint8       // Up to four writes are possible.
	kinds         []writeKind // The writes are of these kinds. The default is wholeWrite.
	powerCuts     uint8
	daemonCrashes uint8
	corruptions   uint8 // These hit the data.
	damages       uint8 // These hit the page, the index or the log.
	failures      uint8 // These are failed flushes and failed writes of checksums.
	switches      uint8 // These are changes between 0.6 and the new release.

	isExternal    bool // The checksums are on a meta disk, which has its own cache.
	hasNoCache    bool // Each write is stable when it ends.
	losesMemory   bool // A daemon's crash may lose the shared memory.
	tearsIndex    bool // A power cut may tear an index that is being written.
	hasBadSectors bool // Corruption makes a sector unreadable.
	startsWith06  bool

	bug       bug
	forbidden exception // The judge does not accept this exception.
}

// world is one state. It contains only bytes, so that it is cheap to copy and to hash.
type world struct {
	disk   disk
	shared shared
	daemon daemon
	judge  judge

	is06 bool // The daemon is one of release 0.6.
	used struct{ writes, powerCuts, daemonCrashes, corruptions, damages, failures, switches uint8 }
}

// shared is the shared memory, which outlasts the daemon.
type shared struct {
	isValid bool  // The label has the random number of this memory.
	notes   page  // These are the entries that are not stable yet.
	index   index // This has the hash of the page as it was last written, and the page's present state.
}

// daemon is the memory that a daemon's crash loses.
type daemon struct {
	isRunning bool
	entries   page
	isDirty   [maxBlocks]bool // The next flush has to store the entry.
	logged    uint8           // So many records of the log are used.

	writtenIndex     index // Its trust is unknown if the daemon does not know what the disk has.
	isDistrustStable bool  // The stable index says that the page is untrusted.

	write write
	fetch fetch
	flush flush
}

// run is one step in one world.
type run struct {
	world
	*config
	choices
	narration
	violation violation
}

func newWorld(c *config) world {
	w := world{is06: c.startsWith06, daemon: daemon{isRunning: true}}
	for b := range c.blocks {
		w.daemon.entries[b] = checksumOf(0)
		w.disk.page[b] = stable(checksumOf(0))
		w.judge.blocks[b] = truth{now: only(0), afterCut: only(0)}
	}
	x := index{page: w.daemon.entries}
	w.disk.index, w.daemon.writtenIndex, w.shared.index = stable(x), x, x
	w.disk.isThisBoot, w.disk.hasMark, w.shared.isValid = true, !w.is06, !w.is06
	if w.is06 {
		w.judge.distrust()
	}
	return w
}

// steps has all that can happen. A step reports whether it is possible, and changes nothing if it is not.
var steps = []func(*run) bool{
	(*run).read,
	(*run).receiveCopy,
	(*run).continueReplacement,
	(*run).startWrite,
	(*run).continueWrite,
	(*run).startFlush,
	(*run).continueFlush,
	(*run).openForNeighbor,
	(*run).startClose,
	(*run).startScrub,
	(*run).storePageLazily,
	(*run).reloadPage,
	(*run).detach,
	(*run).attach,
	(*run).cutPower,
	(*run).crashDaemon,
	(*run).corruptBlock,
	(*run).damageChecksums,
}

// isServing reports whether the attach has ended.
func (w *world) isServing() bool { return w.daemon.isRunning && w.daemon.flush.purpose != forAttach }

// isIdle reports whether the daemon serves, and has nothing under way.
func (w *world) isIdle() bool {
	d := &w.daemon
	return d.isRunning && d.write == write{} && d.fetch == fetch{} && d.flush == flush{}
}

// settle follows each step. It empties the cache if nothing can drop the cache any more, which spares many states.
func (r *run) settle() {
	canDrop := r.used.powerCuts < r.powerCuts || r.used.failures < r.failures
	if r.hasNoCache || !canDrop {
		r.disk.flushData()
		r.disk.flushMeta()
	}
	if !canDrop {
		r.judge.forgetPowerCuts()
	}
}
