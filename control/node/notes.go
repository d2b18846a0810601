package node

import (
	"context"
	"fmt"

	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/scrub"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the notes, which are the small messages that the daemons of a resource send each other beside the
// replication protocol. A note is one byte that names its topic, and a value in JSON. A note may be lost, so its sender
// repeats it for as long as it matters. A topic or a field that the receiver does not know is ignored.

// topic says what a note is about. The numbers are on the wire, and engine.TopicOpening is one of them.
type topic byte

const (
	topicBadSector topic = 1 // A volumeRange that the Primary is asked to repair.
	topicScrub     topic = 2 // A scrub.Note.
	topicRestore   topic = 3 // An unfinished.Note.
	topicService   topic = 4 // The note of a promoter.
	topicVote      topic = 5 // A voteNote.
	// Number 6 is engine.TopicOpening. Release 0.6 takes number 7 for a request to forget the key of the sender.
)

// sendNote sends a note to a peer.
func (r *resource) sendNote(ctx context.Context, node uint8, about topic, value any) error {
	text, err := jsonform.Marshal(value)
	if err != nil || len(text) >= wire.MaxNote {
		panic(fmt.Sprintf("node: a note of topic %d has %d bytes: %v", about, len(text), err))
	}
	return r.currentEngine().SendNote(ctx, node, append([]byte{byte(about)}, text...))
}

// onNote handles a peer's note. It runs on the engine's thread, so nothing that it calls may block.
func (r *resource) onNote(from uint8, note []byte) {
	switch text := note[1:]; topic(note[0]) {
	case topicBadSector:
		var bad volumeRange
		if jsonform.Unmarshal(text, &bad) == nil {
			r.queueRepair(bad)
		}
	case topicService:
		r.onServiceNote(from, text)
	case topicVote:
		r.onVoteNote(from, text)
	case topicScrub:
		var n scrub.Note
		if jsonform.Unmarshal(text, &n) == nil {
			r.scrubs.Take(from, n)
		}
	case topicRestore:
		var n unfinished.Note
		if jsonform.Unmarshal(text, &n) == nil {
			r.restores.Take(from, n)
			r.hint()
		}
	}
}

// notifyManagers wakes the managers of scrubs and restores, whose records the nodes share, after a change of state that
// concerns them.
func (r *resource) notifyManagers(t replication.Transition) {
	switch t.Kind {
	case replication.StConn:
		if state.Conn(t.From) == state.Connected || state.Conn(t.To) == state.Connected {
			r.scrubs.Regreet()
			r.restores.Regreet()
		} else if state.Conn(t.From) == state.StandAlone { // A node without a disk has no other change after a restart.
			r.wakeManagers()
		}
	case replication.StRole, replication.StPeerRole, replication.StDisk, replication.StPeerDisk, replication.StRepl, replication.StSize:
		r.wakeManagers()
	}
}

func (r *resource) wakeManagers() {
	r.scrubs.Wake()
	r.restores.Wake()
}
