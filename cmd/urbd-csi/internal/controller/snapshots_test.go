package controller

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// slowCluster has one pending snapshot, and never answers a question for a volume.
type slowCluster struct{ Cluster }

func (slowCluster) ReadArchive(ctx context.Context, id string) (*volume.Archive, error) {
	return &volume.Archive{Volume: id, Snapshots: []volume.Snapshot{{Name: "pending"}}}, ctx.Err()
}

func (slowCluster) ReadVolumes(ctx context.Context, _ string) ([]*volume.Volume, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestTheEndOfATermDelaysNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Options{RebuildAfter: time.Hour}, slowCluster{}, zerolog.Nop())
		call, endCall := context.WithTimeout(t.Context(), 2*time.Minute)
		defer endCall()
		term, endTerm := context.WithTimeout(t.Context(), time.Second)
		defer endTerm()
		if _, err := c.awaitCut(call, term, volume.Handle{Volume: "pvc-1", Name: "pending"}); !errors.Is(err, errNotLeading) {
			t.Errorf("the call has outlasted its term, and ended with %v", err)
		}
		synctest.Wait()
		if c.isBackingOff("pvc-1") {
			t.Error("the next term would leave the archive alone")
		}
	})
}
