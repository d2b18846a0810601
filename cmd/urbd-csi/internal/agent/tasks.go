package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/proc/program"
)

// This file runs the controller's tasks (package task) on this node, each in a child process. A task with a key, such
// as a backup or the filling of a new volume, runs in the background as a job, and the controller polls it by that key.
// The "cut" of a snapshot is the moment at which its content is fixed, long before it is stored.

const (
	// taskPollTimeout is how long a request waits for the cut or the end of a task that has a key.
	taskPollTimeout = 2 * time.Second
	// outcomeLasts is how long the agent remembers a task that has ended, so that a controller which takes over can
	// still ask for it.
	outcomeLasts = 10 * time.Minute
)

// A job is a task that has a key, and so runs in the background.
type job struct {
	kind   task.Kind
	volume string // The volume that the task reads or fills.
	stop   context.CancelFunc
	news   chan struct{} // It gets a value at the cut.
	ended  chan struct{}

	mu      sync.Mutex
	outcome task.Outcome
}

// note stores the latest progress of a job, and wakes a waiting request at the cut.
func (j *job) note(o task.Outcome) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !o.Cut.IsZero() && j.outcome.Cut.IsZero() {
		j.news <- struct{}{}
	}
	j.outcome = o
}

func (j *job) last() task.Outcome {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.outcome
}

// Task carries out a task of the controller, or says how far one with a key has come.
func (a *Agent) Task(ctx context.Context, t *task.Task) (task.Outcome, error) {
	switch {
	case t.Kind == task.Flush:
		return task.Outcome{IsKnown: true, HasEnded: true}, a.flushVolume(ctx, t.Volume)
	case t.Key == "" && t.Kind != task.Fill:
		return a.runTask(ctx, t, func(task.Outcome) {}), nil
	}
	j := a.jobOf(t.Key)
	if j == nil && t.MayBegin {
		var err error
		if j, err = a.begin(ctx, t); err != nil {
			return task.Outcome{}, err
		}
	}
	if j == nil {
		return task.Outcome{}, nil
	}
	select {
	case <-j.news:
	case <-j.ended:
	case <-time.After(taskPollTimeout):
	}
	o := j.last()
	if o.Failure != "" { // The next request may try again.
		a.jobs.CompareAndDelete(t.Key, j)
	}
	return o, nil
}

func (a *Agent) jobOf(key string) *job {
	found, _ := a.jobs.Load(key)
	j, _ := found.(*job)
	return j
}

// begin starts the job of a task. It holds the volume's lock only until the job is registered, so a long task delays no
// pod and no removal.
func (a *Agent) begin(ctx context.Context, t *task.Task) (*job, error) {
	if err := a.checkPool(); err != nil {
		return nil, err
	}
	unlock, err := a.locks.Lock(ctx, t.Volume)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if j := a.jobOf(t.Key); j != nil {
		return j, nil
	}
	do := a.store
	switch c := held(t.Volume); {
	case t.Kind == task.Store && c.IsReady():
	case t.Kind == task.Fill && c != nil && t.Target.Phase == volume.Creating && !a.isFilling(t.Volume):
		do, err = a.fill, checkNotStale(t.Target, c)
		if err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("%s is in no state for the task %q on this node", t.Volume, t.Kind)
	}
	jobCtx, stop := context.WithCancel(context.Background())
	j := &job{kind: t.Kind, volume: t.Volume, stop: stop, news: make(chan struct{}, 1), ended: make(chan struct{}), outcome: task.Outcome{IsKnown: true}}
	a.jobs.Store(t.Key, j)
	key := t.Key // The task has the password, and is not kept beyond its end.
	go func() {
		defer close(j.ended)
		defer stop()
		o := do(jobCtx, t, j.note)
		j.note(o)
		a.log.Info().Str("volume", j.volume).Str("name", t.Name).Str("failure", o.Failure).Msg(string(j.kind))
		time.AfterFunc(outcomeLasts, func() { a.jobs.CompareAndDelete(key, j) })
	}()
	return j, nil
}

// endedBy returns the outcome of a task that has ended with err, which may be nil.
func endedBy(err error) task.Outcome {
	o := task.Outcome{IsKnown: true, HasEnded: true}
	if err != nil {
		o.Failure = err.Error()
	}
	return o
}

// store first waits for a task that an earlier controller has begun, because that task may have locked the repository.
func (a *Agent) store(ctx context.Context, t *task.Task, note func(task.Outcome)) task.Outcome {
	unlock, err := a.locks.Lock(ctx, "the repository of "+t.Volume)
	if err != nil {
		return endedBy(err)
	}
	defer unlock()
	return a.runTask(ctx, t, note)
}

// fill copies a backup or another volume into a new volume, in place of formatting it.
func (a *Agent) fill(ctx context.Context, t *task.Task, note func(task.Outcome)) task.Outcome {
	var written task.Outcome
	o := endedBy(a.writeFirst(ctx, t.Target, func() error {
		if written = a.runTask(ctx, t, note); written.Failure != "" {
			return errors.New(written.Failure)
		}
		return nil
	}))
	o.IsDamaged = written.IsDamaged
	return o
}

// runTask runs the process of a task. note gets each report of progress before the end.
func (a *Agent) runTask(ctx context.Context, t *task.Task, note func(task.Outcome)) (last task.Outcome) {
	t.Node = a.Node
	var said strings.Builder
	child := exec.CommandContext(ctx, "/proc/self/exe", task.Command)
	in, inErr := child.StdinPipe()
	out, outErr := child.StdoutPipe()
	child.Args[0], child.Stderr, child.WaitDelay = os.Args[0], &said, stepTimeout
	if err := cmp.Or(inErr, outErr); err != nil {
		return endedBy(err)
	}
	child.Cancel = in.Close // Closing the input lets restic release its lock.
	if err := child.Start(); err != nil {
		return endedBy(err)
	}
	_ = jsonform.Write(in, t) // If this write fails, the process reports no end, which is handled below.
	for news := jsonform.NewReader(out); !last.HasEnded; {
		var o task.Outcome
		if news.Read(&o) != nil {
			break
		}
		last = o
		if !o.HasEnded {
			note(o)
		}
	}
	if err := child.Wait(); !last.HasEnded {
		last.IsKnown, last.HasEnded, last.Failure = true, true, (&program.Failure{Line: "urbd-csi " + task.Command, Output: said.String(), Err: err}).Error()
	}
	return last
}

func (a *Agent) jobsOf(id string) map[string]*job {
	found := map[string]*job{}
	for key, value := range a.jobs.Range {
		if j := value.(*job); j.volume == id {
			found[key.(string)] = j
		}
	}
	return found
}

func (a *Agent) isFilling(id string) bool {
	for _, j := range a.jobsOf(id) {
		if j.kind == task.Fill && !j.last().HasEnded {
			return true
		}
	}
	return false
}

// endJobs ends the tasks of a volume, and forgets how they have ended.
func (a *Agent) endJobs(ctx context.Context, id string) error {
	for key, j := range a.jobsOf(id) {
		j.stop()
		select {
		case <-j.ended:
			a.jobs.Delete(key)
		case <-time.After(3 * stepTimeout):
			err := fmt.Errorf("the task %q of %s has not ended yet", j.kind, id)
			if j.kind == task.Fill { // Its writes may wait for quorum.
				err = errors.Join(err, adm(ctx, "secondary", "--force", id))
			}
			return err
		}
	}
	return nil
}

// endFill lets a node that goes down give up a volume that it is filling.
func (a *Agent) endFill(ctx context.Context, id string) error {
	if !a.isFilling(id) {
		return nil
	}
	return a.endJobs(ctx, id)
}

// flushVolume writes the kernel's cache of a volume to the disks. That may wait for quorum, so only one flush of a
// volume runs at a time.
func (a *Agent) flushVolume(ctx context.Context, id string) error {
	unlock, err := a.locks.Lock(ctx, "the flush of "+id)
	if err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer unlock()
		if device := a.knownDevice(id); device != "" {
			flush(device)
		}
	}()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
