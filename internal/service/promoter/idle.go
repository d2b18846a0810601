package promoter

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file lets the loop sleep while the rules allow a rest, and wakes it when one of their facts may have changed.

// settleTime is how long the loop goes on looking after an event of the daemon, or a change of its own phase. Some facts
// follow their event by an exchange between the nodes.
const settleTime = 2 * time.Second

// listenToDaemon calls stir whenever the daemon's view of a resource may have changed, and all the time while that
// cannot be known.
func listenToDaemon(ctx context.Context, resource string, wake func()) {
	for ; ctx.Err() == nil; _ = pause.For(ctx, period) {
		receiveEvents(ctx, resource, wake)
		wake()
	}
}

// receiveEvents returns when the daemon has ended or fails. The loop's own look reports why.
func receiveEvents(ctx context.Context, resource string, wake func()) {
	daemon, err := netlink.Dial()
	if err != nil {
		return
	}
	defer daemon.Close()
	defer context.AfterFunc(ctx, daemon.Interrupt)()
	if errors.Join(daemon.Join(), daemon.JoinHints()) != nil {
		return
	}
	if _, err := client.Load(daemon, resource); err != nil { // The answer names the process that Watch needs.
		return
	}
	defer daemon.Watch()()
	wake()
	for {
		event, err := daemon.Receive(0)
		if err != nil { // That includes the loss of events.
			return
		}
		if about, err := event.Message.Context(); err != nil || about.ResourceName == resource {
			wake()
		}
	}
}

// wake says that the daemon has news. Any goroutine may call it.
func (p *promoter) wake() {
	p.wokenAt.Store(int64(servicefile.Now()))
	p.events.Wake()
}

func (p *promoter) isSettled() bool {
	return servicefile.Now()-time.Duration(p.wokenAt.Load()) >= settleTime
}

// followOwnFiles has the loop woken by the files that it reads itself. keepFences follows those of systemd.
func (p *promoter) followOwnFiles() {
	p.events.Follow(append(withTarget(servicefile.Path(p.resource)), servicefile.MovePath(p.resource))...)
}

// withTarget returns a path, and the file that it leads to.
func withTarget(path string) []string {
	if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
		return []string{path, target}
	}
	return []string{path}
}

// isHeartbeatDue reports whether a sign of life is due, if the last one was given at some time. The promoters of a node give
// theirs at the same instants, which lets the daemon sleep in between.
func isHeartbeatDue(last, now time.Duration) bool {
	return now/servicefile.StatusPeriod != last/servicefile.StatusPeriod
}

// pauseAfter returns when the loop runs next, unless an event comes first. The last step began at steppedAt, and has
// allowed a rest.
func pauseAfter(steppedAt, idle time.Duration) time.Duration {
	now := servicefile.Now()
	if idle == 0 {
		return steppedAt + period - now
	}
	return min(idle-(now-steppedAt), servicefile.StatusPeriod-now%servicefile.StatusPeriod)
}

// sleep waits until the next step is due. In a rest without end it gives the signs of life, and looks at nothing.
func (p *promoter) sleep(steppedAt, idle time.Duration, restarts <-chan bool) (isRestart bool) {
	woken := p.events.Woken()
	if idle == 0 {
		woken = nil
	}
	for {
		select {
		case <-time.After(pauseAfter(steppedAt, idle)):
			if idle == rules.Forever {
				p.writeStatus(p.status)
				p.readiness.sendNote(p.readiness.note)
				continue
			}
		case <-woken:
			p.followOwnFiles()
			if servicefile.Now() < steppedAt+period { // Events make the steps no more frequent than they are without a rest.
				woken, idle = nil, 0
				continue
			}
		case p.unfenced = <-p.unitProblems:
		case result := <-p.readiness.checked:
			p.readiness.setResult(result)
		case err := <-p.done:
			p.finish(err)
		case isRestart = <-restarts:
			p.isQuitting = !isRestart
		}
		return isRestart
	}
}
