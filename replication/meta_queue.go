package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/state"
)

// This file connects a volume's store with the shell, the code that does the core's I/O. The store (package store) owns
// the meta data of the attached disk, and queues the writes of the superblock, the bitmap and the activity log. This
// file turns that work into effects, and tells the store when each has ended.

// startMeta starts the meta-data I/O that can start now. It runs once per Ready, so that one transaction
// takes all the extents of a batch of writes.
func (c *Core) startMeta() {
	for _, d := range c.vols {
		for d.store.MayStart() && d.startNextWork() {
		}
	}
}

// startNextWork starts the store's next work, and reports whether there was any.
func (d *Device) startNextWork() bool {
	s, dev := d.store, d.backingDevice()
	switch s.Next(dev) {
	case store.Nothing:
		return false
	case store.Superblock:
		gens := d.storedGenerations()
		d.carryOut(s.StartSuperblock(dev, &gens))
	case store.Transaction:
		var random uint64
		if s.NeedsRandom() {
			random = d.c.random()
		}
		d.carryOut(s.StartTransaction(dev, random, d.logAheadTo()))
	case store.OtherJob:
		d.carryOut(s.StartJob(dev))
	}
	return true
}

// backingDevice describes our disk to the store. A disk that is being given up has to be flushed too, because its
// queued jobs still run.
func (d *Device) backingDevice() store.Device {
	return store.Device{IsUsable: d.disk > state.Failed, MustFlush: d.mustFlush() || d.failing && d.caches(), FlushFailed: d.cache.failed,
		SkipsFlushes: !d.conf.MDFlushes}
}

// carryOut issues the I/O that the store asks for, or handles the result of work that has ended.
func (d *Device) carryOut(todo *store.Todo) {
	c := d.c
	for _, w := range todo.Writes {
		c.out.Meta = append(c.out.Meta, MetaIO{Vol: d.vol, Off: w.Off, Mem: w.Mem, Durable: w.Durable && d.conf.MDFlushes,
			NoFlush: w.NoFlush, ID: makeID(idMeta, 0, uint32(w.Page), uint32(d.vol))})
	}
	if todo.FlushData {
		d.local++
		c.out.Disk = append(c.out.Disk, DiskIO{Vol: d.vol, Op: OpFlush, ID: makeID(idMeta, 0, 0, uint32(d.vol))})
	}
	switch {
	case todo.Ended == store.Nothing:
		return
	case !todo.OK:
		d.metaError()
	case todo.Ended == store.Transaction:
		d.sendALSeqSoon()
		d.alCommitted()
	case todo.Ended == store.Superblock:
		c.markRulesDue()
	}
	if todo.Then != nil {
		todo.Then(todo.OK)
	}
	c.mayProceed = true
	d.finishFailing()
}

// onMetaDone handles the completion of a meta-data write.
func (c *Core) onMetaDone(ev *Event) {
	d := c.device(uint16(ev.ID.index()))
	if !d.store.IsExternal() || int(d.local) == d.watch.comparisonReads { // Progress of an external meta disk says nothing about the data disk.
		d.watch.completions++
	}
	flushedData := d.store.IsWritingDurably() && d.conf.MDFlushes && !d.store.IsExternal()
	if ev.Errno != 0 && ev.Errno != errNoSpace && flushedData { // ENOSPC fails the write, not its flush.
		d.flushResult(ev.Errno)
	}
	d.carryOut(d.store.WriteDone(d.backingDevice(), int(ev.ID.gen()), ev.Errno == 0))
}

// metaFlushDone handles the end of a flush of the data that the store has asked for.
func (d *Device) metaFlushDone(errno int32) {
	d.localDone()
	ok := d.flushResult(errno) == 0
	d.carryOut(d.store.FlushDone(d.backingDevice(), ok))
}

// metaError fails the disk after an error on its meta data. A disk cannot be used without them, whatever
// on-io-error says.
func (d *Device) metaError() {
	if d.disk > state.Failed {
		d.errors++
		d.c.requestFor(state.CauseMetaDataError, "meta data I/O error", func(s *resource.State) { d.of(s).Move(state.Failed) })
		if d.conf.OnIOError == EPCallHelper {
			d.c.runHandler("local-io-error", d, nil)
		}
	}
}
