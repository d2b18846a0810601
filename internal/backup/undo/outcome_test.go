package undo

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/remote"
)

func TestOutcomeAfterALostWriter(t *testing.T) {
	r := &rollback{Job: &Job{Resource: "db"}, undo: "before-rollback-2"}
	before := control.Restore{Version: 2, Backup: r.target.Name()} // An earlier rollback went to the same backup.
	r.writer = &node{&remote.Session{Host: "alpha"}, status{Restore: &before}}
	peer := func(last control.Restore, primaries ...string) *node {
		return &node{status: status{Restore: &last, Primaries: primaries}}
	}
	for _, c := range []struct {
		survivor *node
		mayGoOn  bool
		want     string
	}{
		{nil, true, "not known"},
		{peer(before), true, "were not changed"},
		{peer(before, "alpha"), true, "not known"},
		{peer(before, "alpha"), false, "were not changed"},
		{peer(control.Restore{Version: 3, Backup: before.Backup, Volumes: []int{0}}), true, "changed in part"},
		{peer(control.Restore{Version: 4, Backup: before.Backup}), true, "were changed. 'urbdadm rollback db before-rollback-2'"},
	} {
		if got := r.outcome(c.survivor, c.mayGoOn); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
