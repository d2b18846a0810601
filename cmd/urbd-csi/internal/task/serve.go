package task

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pattern"
)

// This file is the main loop of a task's process. The agent writes one Task to its standard input, and reads Outcomes
// from its standard output.

// A run is a task that this process carries out.
type run struct {
	Task
	out io.Writer

	mu      sync.Mutex
	outcome Outcome
	shown   time.Time // When the progress was last told.
}

// Serve reads a task, carries it out, and writes an Outcome whenever there is news. The end of in ends the task.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	r := &run{out: out, outcome: Outcome{IsKnown: true}}
	if err := jsonform.NewReader(in).Read(&r.Task); err != nil {
		return fmt.Errorf("%w. This command is for the agent", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		_, _ = io.Copy(io.Discard, in) // The input ends when the agent cancels the task, or dies.
		cancel(errors.New("the agent has ended the task"))
	}()
	err := r.do(ctx)
	r.tell(func(o *Outcome) {
		o.HasEnded = true
		if err != nil {
			o.Failure, o.IsUnfit, o.IsDamaged = r.explain(err), errors.Is(err, backup.ErrNotFit), errors.Is(err, backup.ErrDamaged)
		}
	})
	return nil
}

func (r *run) do(ctx context.Context) error {
	do, isKnown := map[Kind]func(context.Context) error{Store: r.store, Fill: r.fill, Find: r.findOne, List: r.list, Pin: r.pin, Prune: r.prune,
		Empty: r.empty, Repair: r.repair, Entries: r.entries, Register: r.register, Unregister: r.unregister}[r.Kind]
	if !isKnown {
		return fmt.Errorf("this agent does not know the task %q. Wait for the end of the upgrade", r.Kind)
	}
	if len(r.Location.Trusted) > 0 {
		fd, err := unix.MemfdCreate("authorities", unix.MFD_CLOEXEC)
		if err != nil {
			return err
		}
		file := os.NewFile(uintptr(fd), "authorities")
		defer file.Close()
		if _, err := file.Write(r.Location.Trusted); err != nil {
			return err
		}
		r.Location.Env = append(r.Location.Env, fmt.Sprintf("SSL_CERT_FILE=/proc/%d/fd/%d", os.Getpid(), fd))
	}
	return do(ctx)
}

// tell applies change to the outcome, and sends the outcome to the agent.
func (r *run) tell(change func(*Outcome)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.outcome)
	_ = jsonform.Write(r.out, r.outcome) // Without an agent, the input ends too.
}

func (r *run) progress(done, total int64) {
	r.mu.Lock()
	isDue := time.Since(r.shown) > time.Second
	if isDue {
		r.shown = time.Now()
	}
	r.mu.Unlock()
	if isDue {
		r.tell(func(o *Outcome) { o.Done, o.Total = done, total })
	}
}

var isSecretName = pattern.Lazy(`KEY|PASSWORD|SECRET|TOKEN|SAS`)

// explain returns the text of an error for logs and events. It removes the credentials, which an error of the object
// store may quote.
func (r *run) explain(err error) string {
	if errors.Is(err, restic.ErrPassword) {
		return "the password does not open the repositories in " + r.Location.Address + ". Check RESTIC_PASSWORD in the Secret that the chart's csi.backup.secret names"
	}
	if errors.Is(err, model.ErrBusy) { // No node has a shell for the advice of package restic.
		return "another restic is at work on the repository, or one that was killed has left its lock. That lock ends by itself after 30 minutes"
	}
	secrets := []string{r.Location.Password}
	for _, line := range r.Location.Env {
		if name, value, _ := strings.Cut(line, "="); isSecretName().MatchString(name) {
			secrets = append(secrets, value)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) }) // One may be a part of another.
	text := strings.ReplaceAll(err.Error(), restic.RepairCommand, RepairCommand(r.Volume))
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "SECRET")
		}
	}
	return text
}
