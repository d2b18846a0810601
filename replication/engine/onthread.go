package engine

import (
	"context"

	"github.com/urbd/urbd/replication"
)

// OnThread calls f on the engine's thread with the resource's status, and returns when f has, or
// when the engine has ended. It is for a Queue that keeps a request from the engine and answers it
// later: the kernel takes the answer from that thread only. f must not block.
func (v *volume) OnThread(f func(*replication.Status)) error {
	return v.e.attach(context.Background(), func() error {
		f(v.e.core.Status())
		return nil
	})
}
