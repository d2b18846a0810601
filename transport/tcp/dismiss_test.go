package tcp

import (
	"context"
	"errors"
	"sync"
	"testing"
)

// Only the machine that a node remembers, and that has its secret, can tell it that it has been removed.
func TestDismissalHasToBeProved(t *testing.T) {
	for _, c := range []struct {
		name   string
		want   error
		change func(caller, stayer *Params)
	}{
		{"the former peer", ErrRemoved, func(_, _ *Params) {}},
		{"in clear text", ErrRemoved, func(a, b *Params) { a.Encryption, b.Encryption = nil, nil }},
		{"another key", ErrStranger, func(_, b *Params) { b.Key = keyOf(3) }},
		{"another secret", ErrAuthentication, func(_, b *Params) { b.Secret = "other" }},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := encrypting(t)
			a.Key, b.Key, a.KeyStore, a.Secret, b.Secret = keyOf(1), keyOf(2), &memory{publicKeyOf(2)}, "s", "s"
			c.change(&a, &b)
			ctx, end := context.WithCancel(testContext(t))
			var stayer sync.WaitGroup
			defer stayer.Wait()
			defer end()
			called := make(chan struct{})
			stayer.Go(func() { new(Connector).Dismiss(ctx, b, sync.OnceFunc(func() { close(called) })) })

			dialing, giveUp := context.WithCancelCause(ctx)
			a.Trouble = func(err error) {
				if errors.Is(err, c.want) || errors.Is(err, ErrRemoved) {
					giveUp(err)
				}
			}
			_, err := new(Connector).Dial(dialing, a)
			giveUp(err)
			if !errors.Is(context.Cause(dialing), c.want) {
				t.Fatalf("the caller has got %v", context.Cause(dialing))
			}
			if c.want == ErrRemoved {
				select {
				case <-called:
				case <-ctx.Done():
					t.Error("the call has not been reported")
				}
			}
		})
	}
}
