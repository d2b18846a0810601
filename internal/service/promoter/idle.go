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

// This file lets the main loop sleep while package rules allows it. Events of the daemon and of the node wake the loop.
// While it sleeps, the loop still sends heartbeats: it rewrites its status file and resends its note, the status
// message for the peers.

// settleTime is how long the loop keeps polling after an event of the daemon, or a change of its own phase. Some facts
// change only after the event has caused an exchange between the nodes.
const settleTime = 2 * time.Second

// listenToDaemon calls wake whenever the daemon's state of a resource may have changed, and periodically while no
// events can be received.
func listenToDaemon(ctx context.Context, resource string, wake func()) {
	for ; ctx.Err() == nil; _ = pause.For(ctx, period) {
		receiveEvents(ctx, resource, wake)
		wake()
	}
}

// receiveEvents calls wake for each of the daemon's events about the resource. It returns when the daemon exits or
// fails, which the loop's own query then reports.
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

// wake records that the state may have changed, and wakes the loop. Any goroutine may call it.
func (p *promoter) wake() {
	p.wokenAt.Store(int64(servicefile.Now()))
	p.events.Wake()
}

func (p *promoter) isSettled() bool {
	return servicefile.Now()-time.Duration(p.wokenAt.Load()) >= settleTime
}

// followOwnFiles watches the files that the loop itself reads. keepFences watches those of systemd.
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

// isHeartbeatDue reports whether a heartbeat is due, given the time of the last one. All promoters of a node send
// theirs at the same instants, which lets the daemon sleep in between.
func isHeartbeatDue(last, now time.Duration) bool {
	return now/servicefile.StatusPeriod != last/servicefile.StatusPeriod
}

// pauseAfter returns how long the loop sleeps, unless an event comes first. steppedAt is when the last step began, and
// idle is that step's rules.Decision.Idle.
func pauseAfter(steppedAt, idle time.Duration) time.Duration {
	now := servicefile.Now()
	if idle == 0 {
		return steppedAt + period - now
	}
	return min(idle-(now-steppedAt), servicefile.StatusPeriod-now%servicefile.StatusPeriod)
}

// sleep waits until the next step is due. While idle for rules.Forever, it only refreshes the status file and the note.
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
			if servicefile.Now() < steppedAt+period { // Events must not cause more than one step per period.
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
