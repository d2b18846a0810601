package generation

// This file lists every event that makes a new data generation (a new current UUID) due, and every event that makes it
// unnecessary. A generation is due when a node that will not get the next write may have the present generation,
// because equal UUIDs would then hide the difference. It is begun only when that write arrives. The record, which some
// events mention, is the value by which the nodes of a cluster agree on the Primary and its next generation.

// IsDue reports whether a new generation has to begin before the next write is answered.
func (l *Tracker) IsDue() bool { return l.isDue }

// PeerLeftOut notes that a peer's disk no longer gets our writes. A generation that we have proposed may have reached
// that peer, so it does not count any more.
func (l *Tracker) PeerLeftOut() { l.isDue, l.proposed = true, 0 }

// PeerFailedWrite notes that a peer has refused a write or a flush. Its new disk state may come later.
func (l *Tracker) PeerFailedWrite() { l.isDue = true }

// PeerJoinedWithOurData notes that a peer has connected to a Primary with the exposed generation, and does not follow yet.
func (l *Tracker) PeerJoinedWithOurData() { l.isDue = true }

// PeerLostWhileSuspended notes that a pair has lost the peer's data while I/O was suspended, and that the peer has our
// generation. The peer may be back before anything is written.
func (l *Tracker) PeerLostWhileSuspended() { l.isDue = true }

// PartnerLost notes that the connection to another Primary has ended under a record. That node may meanwhile take other
// disks to a generation that we have proposed.
func (l *Tracker) PartnerLost() { l.isDue = true }

// OwnDiskLost notes that the disk of a Primary is no longer UpToDate.
func (l *Tracker) OwnDiskLost() { l.isDue = true }

// SuccessorRecorded notes that the record names a next generation from an earlier attempt. Another disk may have that
// generation too, and would miss the next write (rule AgreeFirst).
func (l *Tracker) SuccessorRecorded() { l.isDue = true }

// AdminAsked notes new-current-uuid on a Primary with a record, which has to agree on the generation first (rule
// AgreeFirst).
func (l *Tracker) AdminAsked() { l.isDue = true }

// ownGeneration names the generation that this node has last begun as Primary. The zero value names none.
type ownGeneration struct {
	gen  uint64
	line uint64 // The line of our stamp. A forced demotion changes it.
}

// DataAnnounced notes that a Primary announces the data whose stamp has the given Line. The Primary needs no new
// generation if nothing has changed since its last demotion. So a volume that is opened and closed again and again does
// not use up its history. Under a record, each term gets a new generation.
func (l *Tracker) DataAnnounced(line uint64, isRecorded bool) {
	goesOn := is(l.last.gen, l.exposed) && l.last.line == line && !isRecorded
	l.isDue = l.isDue || !goesOn
}

// ClusterChanged notes that a connection, a disk or another node's role has changed, here or elsewhere in the cluster,
// or that a transaction has reached a node that we are not connected to. An absent node may have our last generation by
// now, so the next promotion needs a new one.
func (l *Tracker) ClusterChanged() { l.last = ownGeneration{} }

// The following methods make a due generation unnecessary.

// PeersReturned notes that the peer of a pair is back with its data, and gets all writes.
func (l *Tracker) PeersReturned() { l.isDue = false }

// PrimaryGaveUp notes that the Primary of a pair gives up its role while the peer has all answered writes.
func (l *Tracker) PrimaryGaveUp() { l.isDue = false }

// AdminGenerationStored notes that a generation which an administrator has begun is stable, and that no other node has
// seen it. It replaces the generation that was due.
func (l *Tracker) AdminGenerationStored() { l.isDue = l.isDue && l.stage != Idle }

// TakeDue reports whether the generation of a pair was put off, and ends that. The caller begins one if the peer still
// has ours.
func (l *Tracker) TakeDue() (wasDue bool) {
	wasDue, l.isDue = l.isDue, false
	return wasDue
}

// BecamePair forgets what the rules of a cluster had made due. The caller decides again by the rules of a pair.
func (l *Tracker) BecamePair() {
	l.mustBeIn("a change to the rules of a pair", Idle, Idle)
	l.isDue, l.last = false, ownGeneration{}
}
