package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/pause"
)

// This file gives tasks (package task) to the agents, and follows them. The controller itself reaches neither a
// volume's data nor the backup location, which is the object store with the restic repositories. The register is the
// repository there that lists all volumes.

// These keys of the backup location's Secret are not passed to restic as environment variables.
const passwordKey, trustedKey = "RESTIC_PASSWORD", "ca.crt"

var (
	isVariable    = pattern.Lazy(`^[A-Za-z_][A-Za-z0-9_]*$`)
	isOwnVariable = pattern.Lazy(`^RESTIC_(REPOSITORY|PASSWORD)`)

	errNoLocation = status.Error(codes.FailedPrecondition, "snapshots and backups need a backup location outside the cluster. Name one in the chart's csi.backup.location")
)

// location returns the backup location with its credentials. It reads their Secret each time, so that new credentials
// need no restart.
func (c *Controller) location(ctx context.Context) (task.Location, error) {
	l := task.Location{Address: c.Location}
	if c.Location == "" {
		return l, errNoLocation
	}
	keys, err := c.cluster.ReadSecret(ctx, c.LocationSecret)
	if err != nil {
		return l, fmt.Errorf("the Secret that the chart's csi.backup.secret names cannot be read: %w", err)
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		switch value := strings.TrimSpace(string(keys[key])); { // One that was made from a file ends with a newline.
		case key == trustedKey:
			l.Trusted = keys[key]
		case key == passwordKey:
			l.Password = value
		case !isVariable().MatchString(key) || isOwnVariable().MatchString(key):
			return l, fmt.Errorf("the Secret %s has the key %q. Give it only %s, the variables of the store, and %s", c.LocationSecret, key, passwordKey, trustedKey)
		default:
			l.Env = append(l.Env, key+"="+value)
		}
	}
	if l.Password == "" {
		return l, fmt.Errorf("the Secret %s has no %s. Add that key", c.LocationSecret, passwordKey)
	}
	return l, nil
}

// failureOf returns the error of a task that has ended.
func failureOf(node string, o task.Outcome) error {
	switch {
	case o.Failure == "":
		return nil
	case o.IsDamaged:
		return damage(node + ": " + o.Failure)
	}
	return fmt.Errorf("%s: %s", node, o.Failure)
}

// damage is the failure of a task on a damaged repository. Its code is final, so the provisioner stops asking when the claim
// is deleted.
type damage string

func (d damage) Error() string { return string(d) }

// GRPCStatus gives gRPC the code.
func (d damage) GRPCStatus() *status.Status { return status.New(codes.DataLoss, string(d)) }

// send gives a task to the agent of a node, and waits for the answer unless that node falls silent.
func (c *Controller) send(ctx context.Context, node string, t task.Task) (task.Outcome, error) {
	n := c.world()[node]
	if n == nil {
		return task.Outcome{}, link.Refusal("its Node has been deleted")
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go c.endAtSilence(ctx, cancel, map[string]link.Target{node: c.target(n)})
	return c.agents.Task(ctx, c.target(n), &t)
}

// runOnAnyNode has some node do a task on the backup location. wanted are the nodes that are preferred.
func (c *Controller) runOnAnyNode(ctx context.Context, t task.Task, wanted ...string) (o task.Outcome, err error) {
	if t.Location, err = c.location(ctx); err != nil {
		return o, err
	}
	node := c.world().AnyServingNode(wanted...)
	if node == "" {
		return o, errors.New("no agent of this release answers. Look at the pods urbd-csi-agent")
	}
	if o, err = c.send(ctx, node, t); err != nil {
		return o, fmt.Errorf("%s: %w", node, err)
	}
	return o, failureOf(node, o)
}

// changeRegister does one task of the kinds Register and Unregister at a time. Two at once could both create the
// register.
func (c *Controller) changeRegister(ctx context.Context, kind task.Kind, id string, wanted ...string) error {
	unlock, err := c.locks.Lock(ctx, "the register")
	if err != nil {
		return err
	}
	defer unlock()
	_, err = c.runOnAnyNode(ctx, task.Task{Kind: kind, Volume: id}, wanted...)
	return err
}

// lookupsAtOnce bounds the restic processes on one node when the sidecars ask for all claims of a new cluster at once.
const lookupsAtOnce = 4

// findBackup looks a backup up, or without a name the newest backup of the volume. It returns nil and no error if the
// backup location answers, and has no such backup.
func (c *Controller) findBackup(ctx context.Context, h volume.Handle, wanted ...string) (*task.Backup, error) {
	select {
	case c.lookups <- struct{}{}:
		defer func() { <-c.lookups }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	o, err := c.runOnAnyNode(ctx, task.Task{Kind: task.Find, Volume: h.Volume, Name: h.Name}, wanted...)
	if err != nil || len(o.Backups) == 0 {
		return nil, err
	}
	return &o.Backups[0], nil
}

// follow polls a background task until it has ended, and calls note with each answer. If the agent has lost the task,
// has refused it or has fallen silent, the outcome has IsKnown false, and its Failure says which.
func (c *Controller) follow(ctx context.Context, node string, t task.Task, note func(task.Outcome) error) (task.Outcome, error) {
	for heard := time.Now(); ; {
		o, err := c.send(ctx, node, t)
		_, isRefused := errors.AsType[link.Refusal](err)
		t.IsBlank = false
		switch { // The task may have begun, also if no answer has come.
		case ctx.Err() != nil:
			return o, context.Cause(ctx)
		case isRefused || err != nil && time.Since(heard) > silenceLimit:
			return task.Outcome{Failure: err.Error()}, nil
		case err != nil:
			_ = pause.For(ctx, askPeriod)
			continue
		case !o.IsKnown:
			return task.Outcome{Failure: "its agent has been restarted"}, nil
		}
		if err := note(o); err != nil || o.HasEnded {
			return o, err
		}
		heard, t.MayBegin = time.Now(), false
	}
}
