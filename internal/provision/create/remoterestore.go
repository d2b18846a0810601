package create

import (
	"context"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// This file restores a backup through an agent's session. That is done if the command is not run on a node with a disk,
// so the nodes need no access to the backup's destination.

// remoteResource is a restore.Target behind an agent.
type remoteResource struct {
	member *member
	last   control.Restore
}

func (r *remoteResource) ask(q protocol.RestoreRequest) error {
	reply, err := r.member.ask(protocol.Request{Step: protocol.StepRestore, Restore: &q})
	if err == nil {
		r.last = reply.Restore.Last
	}
	return err
}

func (r *remoteResource) Last() control.Restore { return r.last }

func (r *remoteResource) IsInPlace() bool { return true }

func (r *remoteResource) Remember(_ context.Context, next control.Restore) error {
	return r.ask(protocol.RestoreRequest{Remember: &next})
}

func (r *remoteResource) Open(_ context.Context, volumes []model.Volume) (targets []restore.VolumeTarget, _ error) {
	if err := r.ask(protocol.RestoreRequest{Open: volumes}); err != nil {
		return nil, err
	}
	for i := range volumes {
		targets = append(targets, &remoteTarget{to: r, next: protocol.WriteRequest{Target: i}})
	}
	return targets, nil
}

// bytesPerRequest is large enough for the round trips not to count.
const bytesPerRequest = 4 << 20

// remoteTarget gathers pieces into requests.
type remoteTarget struct {
	to    *remoteResource
	next  protocol.WriteRequest
	bytes int64
}

func (t *remoteTarget) add(p protocol.Piece) error {
	t.next.Pieces = append(t.next.Pieces, p)
	t.bytes += int64(len(p.Data)) + p.Zeroes
	if t.bytes < bytesPerRequest {
		return nil
	}
	return t.send()
}

func (t *remoteTarget) send() error {
	q := t.next
	t.next, t.bytes = protocol.WriteRequest{Target: q.Target}, 0
	return t.to.ask(protocol.RestoreRequest{Write: &q})
}

func (t *remoteTarget) Write(data []byte, offset int64) error {
	return t.add(protocol.Piece{Offset: offset, Data: slices.Clone(data)})
}

func (t *remoteTarget) Zero(offset, length int64) error {
	return t.add(protocol.Piece{Offset: offset, Zeroes: length})
}

func (t *remoteTarget) Finish() error {
	t.next.Finishes = true
	return t.send()
}

func (t *remoteTarget) Close() error {
	t.next = protocol.WriteRequest{Target: t.next.Target, Closes: true}
	return t.send()
}
