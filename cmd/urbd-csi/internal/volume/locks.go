package volume

import (
	"context"
	"fmt"
	"sync"
)

// Locks lets one call at a time change each volume. The zero value is usable.
type Locks struct {
	mu   sync.Mutex
	held map[string]chan struct{} // Each is closed at the release.
}

// Try returns the function that releases the lock, or nil and a channel that is closed when it is worth another try.
func (l *Locks) Try(id string) (unlock func(), released <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, isHeld := l.held[id]; isHeld {
		return nil, other
	}
	if l.held == nil {
		l.held = map[string]chan struct{}{}
	}
	own := make(chan struct{})
	l.held[id] = own
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.held, id)
		close(own)
	}, nil
}

// Lock waits for the lock until ctx ends.
func (l *Locks) Lock(ctx context.Context, id string) (unlock func(), err error) {
	for ctx.Err() == nil {
		unlock, released := l.Try(id)
		if unlock != nil {
			return unlock, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
		}
	}
	return nil, fmt.Errorf("another operation on %s has not ended yet: %w", id, ctx.Err())
}
