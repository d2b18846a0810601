package agent

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/proc/program"
)

// This file collects a node's findings, the problems of its volumes, for the controller and the kubelet. Most come from
// "urbdadm health". The agent adds what urbd cannot know: failed mounts, broken file systems, and a full pool, which is
// the folder of the disks' files.

// refusalLasts is how long a failed mount counts. The kubelet tries again within two minutes while a pod waits.
const refusalLasts = 3 * time.Minute

// A refusal is the last failure to give a pod a volume.
type refusal struct {
	err error
	at  time.Time
}

// noteMount records the result of an attempt to mount a volume for a pod, and returns err.
func (a *Agent) noteMount(id string, err error) error {
	a.refusals.Delete(id)
	if err != nil && volume.IsID(id) && held(id) != nil {
		a.refusals.Store(id, refusal{err, time.Now()})
	}
	return err
}

// grow lets a mounted file system fill its volume, and remembers a failure.
func (a *Agent) grow(ctx context.Context, id string, m *mountinfo.Info) error {
	err := growFileSystem(ctx, m)
	a.ungrown.Delete(id)
	if err != nil {
		a.ungrown.Store(id, err)
	}
	return err
}

// ask runs urbdadm with --json, and decodes the output into into. A nonzero exit code is no error if the output is
// valid.
func ask(ctx context.Context, into any, args ...string) error {
	var said strings.Builder
	c := exec.CommandContext(ctx, "urbdadm", append(args, "--json")...)
	c.Stderr, c.WaitDelay = &said, time.Second
	text, err := c.Output()
	if unread := jsonform.Unmarshal(text, into); unread != nil {
		return &program.Failure{Line: "urbdadm " + args[0], Output: said.String(), Err: errors.Join(err, unread)}
	}
	return nil
}

// Findings returns the health of all volumes of the node.
func (a *Agent) Findings(ctx context.Context) (*volume.Findings, error) {
	f, err := a.checkHealth(ctx)
	if err != nil {
		return nil, err
	}
	var stop struct {
		Harms []health.Harm `json:"harms"`
	}
	_ = ask(ctx, &stop, "may-stop") // It fails without a daemon, which the report tells.
	f.Harms = map[string]string{}
	for _, h := range stop.Harms {
		f.Harms[h.Resource] = h.Reason
	}
	return f, nil
}

// checkHealth runs "urbdadm health" for some volumes, or without ids for all, and adds the agent's own findings.
func (a *Agent) checkHealth(ctx context.Context, ids ...string) (*volume.Findings, error) {
	var node health.NodeReport
	if err := ask(ctx, &node, append([]string{"health"}, ids...)...); err != nil {
		return nil, err
	}
	f := &volume.Findings{Problems: node.Problems, Volumes: map[string][]volume.Finding{}}
	waiting, cancel := context.WithTimeout(ctx, stepTimeout/2)
	defer cancel()
	for _, r := range node.Resources {
		if !volume.IsID(r.Name) {
			continue
		}
		found := a.ownFindings(r.Name)
		for _, one := range r.Findings {
			found = append(found, volume.Finding{Kind: one.Kind, Level: one.Level, Reason: one.Reason, Lately: one.IsRecent})
		}
		if r.Role == genl.RolePrimary.String() && r.Level != health.Critical {
			found = append(found, a.probe(waiting, r.Name)...)
		}
		if len(found) > 0 {
			f.Volumes[r.Name] = found
		}
	}
	return f, nil
}

// ownFindings returns the findings that the agent adds to urbd's: a recent failure to mount, and a pool that is too
// full.
func (a *Agent) ownFindings(id string) (found []volume.Finding) {
	if last, has := a.refusals.Load(id); has && time.Since(last.(refusal).at) < refusalLasts {
		found = append(found, volume.Finding{Kind: volume.NotMounted, Level: health.Critical, Reason: "Its pod does not get it: " + program.OneLine(status.Convert(last.(refusal).err).Message()) + "."})
	}
	var pool unix.Statfs_t
	if unix.Statfs(volume.Pool, &pool) == nil && holesOf(id) > int64(pool.Bfree)*int64(pool.Frsize) {
		found = append(found, volume.Finding{Kind: volume.PoolFull, Level: health.Warning, Reason: "Its disk has holes for which the pool has no room, so a write may fail. Free some space in " + volume.Pool + "."})
	}
	return found
}

// probe checks the file system of a volume that this node is Primary of. The check may wait for I/O, so only one probe
// of a volume runs at a time. urbd itself reports I/O that waits.
func (a *Agent) probe(ctx context.Context, id string) []volume.Finding {
	unanswered := []volume.Finding{{Kind: health.NotChecked, Level: health.Warning, Reason: "Its file system does not answer."}}
	unlock, err := a.locks.Lock(ctx, "probe "+id)
	if err != nil {
		return unanswered
	}
	ended := make(chan []volume.Finding, 1)
	go func() {
		defer unlock()
		var found []volume.Finding
		if m := a.mountOf(id); m != nil {
			if level, reason := checkMountedFileSystem(m); level != health.OK {
				found = append(found, volume.Finding{Kind: volume.BadFileSystem, Level: level, Reason: reason})
			} else if err, has := a.ungrown.Load(id); has {
				found = append(found, volume.Finding{Kind: volume.BadFileSystem, Level: health.Warning,
					Reason: "Its file system is smaller than its claim, because it could not grow: " + program.OneLine(err.(error).Error()) + ". The next start of its pod tries again."})
			}
		}
		ended <- found
	}()
	select {
	case found := <-ended:
		return found
	case <-ctx.Done():
		return unanswered
	}
}
