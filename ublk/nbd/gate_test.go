package nbd

import (
	"context"
	"testing"
	"time"
)

// A client at the gate is turned away by a claim that can succeed, and by no other.
func TestClaimTurnsAwayClientsAtTheGate(t *testing.T) {
	arrived := make(chan context.Context, 1)
	r := newRigWithGate(t, 1<<20, false, func(ctx context.Context, who Client) error {
		if !who.ReadOnly {
			return nil
		}
		arrived <- ctx
		<-ctx.Done()
		return ctx.Err()
	})
	defer r.stop()
	user := dial(t, r).ready(false)
	waiter := dial(t, r)
	waiter.recv(18)
	waiter.send(uint32(handFixedNewstyle))
	answer := make(chan uint32, 1)
	go func() {
		defer close(answer)
		kinds, _ := waiter.option(optGo, uint32(len(readOnlyName)), []byte(readOnlyName), uint16(0))
		answer <- kinds[0]
	}()
	wait := <-arrived

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, users := r.Claim(ctx); len(users) == 0 || wait.Err() != nil {
		t.Fatalf("beside a user the claim has found %v, and the wait at the gate has ended with %v", users, wait.Err())
	}

	check(t, user.Close())
	ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	release, users := r.Claim(ctx)
	if users != nil {
		t.Fatalf("the claim is refused for %v", users)
	}
	release()
	if kind := <-answer; kind != repShutdown {
		t.Errorf("the client at the gate got the answer %x", kind)
	}
}
