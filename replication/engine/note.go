package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/urbd/urbd/transport/wire"
)

// This file carries notes, which are small messages between the daemons of a resource. The core does not see them. A
// witness neither sends nor receives notes.

// ErrNoNotes says that a node is not connected, is a witness, or runs a program that takes no notes.
var ErrNoNotes = errors.New("the node is not connected, is a witness, runs kernel DRBD, or speaks DRBD 8.4's protocol")

// SendNote sends 1 to wire.MaxNote bytes to the Config.Note of a peer's engine. Notes arrive in order. A note may be
// lost with its connection, and the sender is not told.
func (e *Engine) SendNote(ctx context.Context, node uint8, note []byte) error {
	if len(note) == 0 || len(note) > wire.MaxNote {
		panic(fmt.Sprintf("engine: a note of %d bytes", len(note)))
	}
	packet := &wire.Packet{Code: wire.PNote, Bytes: bytes.Clone(note)}
	isSent, err := call(ctx, e, func(reply chan<- bool) {
		for _, c := range e.peers {
			if c.node == node && c.link != nil && e.core.TradesNotes(node) {
				c.link.Send(wire.Data, packet, nil, 0)
				reply <- true
				return
			}
		}
		reply <- false
	})
	if err == nil && !isSent {
		return ErrNoNotes
	}
	return err
}

func (c *conn) takeNote(p *wire.Packet) {
	switch {
	case !c.e.core.TradesNotes(c.node):
	case len(p.Bytes) > 0 && p.Bytes[0] == TopicOpening:
		c.e.takeOpening(p.Bytes)
	case c.e.cfg.Note != nil:
		c.e.cfg.Note(c.node, bytes.Clone(p.Bytes))
	}
}
