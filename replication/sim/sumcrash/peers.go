package sumcrash

import "github.com/urbd/urbd/replication/look"

// This file has the other disks of a life. None is in reach.

// Prospect implements checksum.Peers.
func (l *life) Prospect(look.Doubt) look.Prospect { return look.Prospect{} }

// Ask implements checksum.Peers.
func (l *life) Ask(look.Question) { failf("a peer is asked, and none is in reach") }

// ServedInDoubt implements checksum.Peers.
func (l *life) ServedInDoubt(uint64, uint32) {}

// Unlearnt implements checksum.Host.
func (l *life) Unlearnt() {}
