// Package purpose tells a backend that a step belongs to a larger command. The interface control.Backend has
// no argument for that, so it travels in the step's context.
package purpose

import "context"

type goingDown struct{}

// Down returns a context for the steps that take a resource down.
func Down(ctx context.Context) context.Context { return context.WithValue(ctx, goingDown{}, true) }

// IsDown reports whether a step is part of taking its resource down.
func IsDown(ctx context.Context) bool { return ctx.Value(goingDown{}) != nil }
