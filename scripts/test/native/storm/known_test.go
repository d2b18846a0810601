package storm

import (
	"bytes"
	"time"
)

// This file recognises the one loss that the protocol does not promise to prevent. It is recognised by
// its cause, write by write, so that no other loss can hide behind it.

const knownSetBack = "known fault: a disk that was set back to an image of the running node counts as UpToDate"

// eventLag is how much later than a change its event may arrive.
const eventLag = time.Second

// explain returns the known fault that has caused a miss, or "" if none has. The ledger is locked.
func (c *cluster) explain(m miss) string {
	if c.lostWithImage(m) {
		return knownSetBack
	}
	return ""
}

// lostWithImage recognises a write that was answered between the taking and the restoring of an
// image, where the block now holds exactly what the image has.
func (c *cluster) lostWithImage(m miss) bool {
	got := make([]byte, blockSize)
	if m.got != nil {
		stamp(got, m.got.id, m.block)
	}
	for _, node := range c.disks {
		for _, back := range node.setBacks {
			inBetween := m.want.ended.After(back.taken.Add(-eventLag)) && m.want.asked.Before(back.restored)
			if inBetween && m.asked.After(back.restored) && bytes.Equal(got, back.image.block(m.block)) {
				return true
			}
		}
	}
	return false
}
