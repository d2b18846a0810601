package node

import (
	"maps"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/internal/journal"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

func (r *resource) record() journal.Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	role := r.journalledRole()
	k := journal.Record{BootID: procfs.BootID(), Name: r.name(), Opts: r.opts, Suspend: r.suspended, Votes: r.n.keepsVotes(), KnowsPeers: true,
		Primary: role.primary(), Opened: role == openedPrimary, Forced: role == forcedSecondary, Staleness: uint8(r.staleness)}
	for _, v := range r.volumes {
		x := journal.Volume{Number: v.number, Minor: v.minor, Conf: v.conf, Disk: v.disk, Tag: v.tag, Exposed: v.exposed,
			HungDisk: v.reattach.disk, Hangs: v.reattach.hangs, HungAt: v.reattach.hungAt, FormatGuardUntil: r.refusedIO.guardedUntil[v.number]}
		if v.dev != nil {
			x.Geometry, x.Dropped = journal.Geometry(v.dev.geometry), r.isJournalledAsDropped(v)
		}
		k.Volumes = append(k.Volumes, x)
	}
	for _, c := range r.conns {
		k.Conns = append(k.Conns, c.record())
	}
	return k
}

// record returns a copy of what the journal keeps of a connection. The paths of an encrypted connection go
// into fields of their own, where release 0.6 expects them.
func (c *connection) record() journal.Connection {
	k := journal.Connection{Peer: c.peer, Net: c.net, Paths: slices.Clone(c.paths), PeerDevices: maps.Clone(c.peerDeviceConfs), Connect: c.wanted, Absent: c.absentAt, AnySecret: c.anySecret}
	if c.net.TLS {
		k.Paths, k.TLSPaths = nil, k.Paths
	} else if c.net.RequireEncryption || c.net.Witness != "" {
		k.Paths, k.EncryptedPaths = nil, k.Paths
	}
	return k
}

func (r *resource) load(k journal.Record) {
	r.opts, r.role, r.suspended = k.Opts, recordedRole(&k), k.Suspend
	r.staleness = replication.Staleness(k.Staleness)
	r.predecessorKeptNoVotes = !k.Votes
	for _, v := range k.Volumes {
		nv := &volume{number: v.Number, minor: v.Minor, conf: v.Conf, disk: v.Disk, tag: v.Tag, exposed: v.Exposed,
			reattach: reattachState{disk: v.HungDisk, hangs: v.Hangs, hungAt: v.HungAt}}
		if v.Tag != 0 {
			nv.dev = &blockDevice{id: int(v.Minor), geometry: geometry(v.Geometry), dropped: v.Dropped}
		}
		r.refusedIO.setGuardedUntil(v.Number, v.FormatGuardUntil)
		r.volumes = append(r.volumes, nv)
	}
	for _, c := range k.Conns {
		r.notePeerName(c.Peer, c.Net.Name)
		if c.PeerDevices == nil {
			c.PeerDevices = map[uint32]control.PeerDeviceConf{}
		}
		r.conns = append(r.conns, &connection{peer: c.Peer, net: c.Net, paths: slices.Concat(c.Paths, c.TLSPaths, c.EncryptedPaths),
			peerDeviceConfs: c.PeerDevices, wanted: c.Connect, absentAt: c.Absent, anySecret: c.AnySecret})
	}
}

func recordedRole(k *journal.Record) role {
	switch {
	case k.Primary && k.Opened:
		return openedPrimary
	case k.Primary:
		return commandedPrimary
	case k.Forced:
		return forcedSecondary
	}
	return secondary
}

func (r *resource) journalFile() string { return statefile.Journal.Path(r.n.cfg.RunDir, r.name()) }

// writeJournal writes the record of the resource.
func (r *resource) writeJournal() error {
	defer r.n.publisher.changed(r.name())
	r.journalMu.Lock()
	defer r.journalMu.Unlock()
	return r.writeRecord()
}

func (r *resource) writeRecord() error { return journal.Write(r.journalFile(), r.record()) }

// journalExposed writes to the journal which generation the applications on a Primary see, if that has
// changed.
func (r *resource) journalExposed(s *replication.Status) {
	changed := false
	r.mu.Lock()
	for _, v := range r.volumes {
		for i := range s.Devices {
			if d := &s.Devices[i]; d.Vol == int(v.number) && r.role.primary() && s.Role == state.Primary && v.exposed != d.ExposedUUID {
				v.exposed, changed = d.ExposedUUID, true
			}
		}
	}
	r.mu.Unlock()
	if changed {
		r.updateJournal()
	}
}

// updateJournal writes the record of the resource, unless the resource is being stopped. The caller need not hold the
// admin lock.
func (r *resource) updateJournal() {
	r.journalMu.Lock()
	defer r.journalMu.Unlock()
	if r.lifetime.Err() != nil { // The resource is gone, and removeRecord may have removed its file already.
		return
	}
	if err := r.writeRecord(); err != nil {
		r.log.Error().EmbedObject(failedJournal).Err(err).Msg("journal")
	}
}

// removeRecord removes the record and the request journal of a resource that is gone.
func (r *resource) removeRecord() {
	r.journalMu.Lock()
	defer r.journalMu.Unlock()
	for _, err := range []error{journal.Remove(r.journalFile()), atomicfile.RemoveVolatile(r.requestJournalFile())} {
		if err != nil {
			r.log.Warn().EmbedObject(failedJournal).Err(err).Msg("journal")
		}
	}
}

// failedJournal marks the lines of the log which say that the journal could not be written.
var failedJournal = logbook.Finding.Then("Make /run/urbd writable, with room to spare, before the daemon is restarted.")
