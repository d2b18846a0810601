package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func setOverload(t *testing.T, factor float64) {
	measured := overload
	t.Cleanup(func() { overload = measured })
	overload = func() float64 { return factor }
}

func TestOverloadExtendsAWait(t *testing.T) {
	setOverload(t, 20)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := awaitProgress(t.Context(), time.Minute, func() (string, bool) { return "booting", false })
		if took := time.Since(began); err == nil || took.Round(time.Minute) != 20*time.Minute {
			t.Errorf("the wait ended after %v with %v", took, err)
		}
	})
}

func TestWaitEndsOnlyWithoutProgress(t *testing.T) {
	setOverload(t, 1)
	const stall = 2 * time.Minute
	for _, c := range []struct {
		name  string
		state func(elapsed time.Duration) string
		fails time.Duration // The wait fails at about this time; 0 if it has to last the whole hour.
	}{
		{"slow progress", func(e time.Duration) string { return e.Truncate(110 * time.Second).String() }, 0},
		{"progress stops", func(e time.Duration) string { return min(e, 10*time.Minute).String() }, 12 * time.Minute},
		{"two states alternate", func(e time.Duration) string { return fmt.Sprint(int(e.Seconds()) % 2) }, stall + time.Second},
		{"the demo is suspended", func(e time.Duration) string {
			if e == time.Second {
				time.Sleep(30 * time.Minute)
			}
			return ""
		}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := awaitProgress(t.Context(), stall, func() (string, bool) {
					return c.state(time.Since(began)), time.Since(began) > time.Hour+5*time.Second
				})
				took := time.Since(began)
				if (err != nil) != (c.fails != 0) || err != nil && (took-c.fails).Abs() > time.Second {
					t.Errorf("the wait ended after %v with %v", took, err)
				}
			})
		})
	}
}

func TestSilentPlayIsCancelled(t *testing.T) {
	setOverload(t, 1)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		downloaded := func() bool { return time.Since(began) > 10*time.Minute }
		err := watchOutput(t.Context(), time.Minute, io.Discard, downloaded, func(ctx context.Context, out io.Writer) error {
			time.Sleep(10 * time.Minute)
			for range 40 {
				time.Sleep(30 * time.Second)
				fmt.Fprintln(out, "a step")
			}
			if ctx.Err() != nil {
				t.Errorf("a play that downloads or prints was cancelled: %v", context.Cause(ctx))
			}
			<-ctx.Done()
			return context.Cause(ctx)
		})
		if took := time.Since(began); took.Round(time.Minute) != 31*time.Minute || !strings.Contains(err.Error(), "silent") {
			t.Errorf("the play ended after %v with %v", took, err)
		}
	})
}
