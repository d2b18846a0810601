package frontend

import (
	"context"
	"errors"
	"testing"
	"time"
)

// The context ends when the writing has stopped, and not while it goes on.
func TestWhileWritten(t *testing.T) {
	const timeout = 40 * time.Millisecond
	written := uint64(0)
	ctx, cancel := WhileWritten(t.Context(), timeout, func() (uint64, error) {
		if written < 60 { // That takes three times the timeout.
			written++
		}
		return written, nil
	})
	defer cancel()
	begin := time.Now()
	<-ctx.Done()
	if took := time.Since(begin); took < 3*timeout || !errors.Is(context.Cause(ctx), ErrStalled) {
		t.Errorf("after %v: %v", took, context.Cause(ctx))
	}
}
