package store

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/md"
)

// This file copies the data generations (UUIDs) between the volume and the superblock. The volume keeps its current
// UUID and the bitmap UUIDs toward its configured peers, and hands them over for each write of the superblock. Only the
// superblock has the long history, and the entries of all other nodes.

// Generations are those that the volume keeps.
type Generations struct {
	Current uint64
	History [2]uint64
	Nodes   nodes.Set // The nodes for which Bitmaps has a bitmap UUID.
	Bitmaps [md.MaxNodes]uint64
}

// TakeGenerations copies the volume's generations into the superblock in memory. A caller needs it before a peer is
// added or removed, because the node's entry then changes hands.
func (s *Store) TakeGenerations(g *Generations) {
	s.super.CurrentUUID = g.Current
	copy(s.super.History[:], g.History[:])
	g.Nodes.Each(func(node int) { s.super.Peers[node].BitmapUUID = g.Bitmaps[node] })
}

// GenerationsChanged notes that the volume's generations differ from those that were last handed over.
func (s *Store) GenerationsChanged() { s.dirty = true }

// Generation returns the current UUID that was last handed over, or that the attach has found.
func (s *Store) Generation() uint64 { return s.super.CurrentUUID }

// Table returns a copy of all generations that the superblock has. The caller fills in what describes the node.
func (s *Store) Table() *uuid9.Table {
	t := &uuid9.Table{Slots: int(s.super.MaxPeers), Current: s.super.CurrentUUID, History: s.super.History}
	for i := range t.Peers {
		r := &s.super.Peers[i]
		t.Peers[i] = uuid9.Record{Bitmap: r.BitmapUUID, Dagtag: r.BitmapDagtag, Slot: int(r.BitmapIndex)}
	}
	return t
}

// KeepTable takes the bitmap UUIDs and the history of a table that a rule has changed.
func (s *Store) KeepTable(t *uuid9.Table) {
	for i := range t.Peers {
		s.super.Peers[i].BitmapUUID, s.super.Peers[i].BitmapDagtag = t.Peers[i].Bitmap, t.Peers[i].Dagtag
	}
	s.super.History, s.dirty = t.History, true
}

// KeepAncestors takes only the history of such a table. That needs no write of its own, and goes with the next one.
func (s *Store) KeepAncestors(t *uuid9.Table) { s.super.History = t.History }
