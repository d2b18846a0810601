package main

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

func TestTheDaemonOutlastsItsPrimariesAtAShutdown(t *testing.T) {
	exists := t.TempDir()
	missing := filepath.Join(exists, "notice")
	for _, c := range []struct {
		name, notice  string
		primary, want time.Duration
	}{
		{"no orchestrator", "", time.Hour, 0},
		{"a replacement", exists, time.Hour, 0},
		{"a Secondary", missing, 0, 0},
		{"a Primary", missing, 3 * time.Second, 3 * time.Second},
		{"a Primary that stays", missing, time.Hour, shutdownTimeout},
	} {
		t.Setenv(stopNoticeEnv, c.notice)
		synctest.Test(t, func(t *testing.T) {
			signaled, signal := context.WithCancel(t.Context())
			began := time.Now()
			ctx, stop := outlastPrimaries(signaled, func() []control.Resource {
				all := make([]control.Resource, 2)
				if time.Since(began) < c.primary {
					all[1].Info.Role = genl.RolePrimary
				}
				return all
			}, zerolog.Nop())
			defer stop()
			signal()
			<-ctx.Done()
			if time.Since(began) != c.want {
				t.Errorf("with %s the daemon stops after %v, and should after %v", c.name, time.Since(began), c.want)
			}
		})
	}
}
