package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// restPatience is how long requests under way may take to end when a daemon ends
// as planned. What takes longer comes again to the next daemon, which then finds
// what one finds that comes after a crash.
const restPatience = 2 * time.Second

// Prepare opens the ublk driver if a daemon before us left block devices: a successor
// does so while the daemon before it still serves them.
func (n *Node) Prepare(ctx context.Context) error {
	files, err := filepath.Glob(n.path("dev", "ublkb*"))
	if err != nil || len(files) == 0 {
		return err
	}
	_, err = n.controller(ctx)
	return err
}

// leave ends the engine of a resource that the next daemon goes on with.
func (r *resource) leave() error {
	begin := time.Now()
	r.endTasks()
	r.handOver()
	rest := time.Now()
	err := r.stop()
	r.n.keepPorts()
	r.log.Info().Dur("came_to_rest_ms", rest.Sub(begin)).Dur("ended_ms", time.Since(rest)).Msg("left to the next daemon")
	return err
}

// handOver brings a resource to rest, for the daemon that comes next: what is under
// way ends, what comes waits, and the meta data say that nothing is to be mended.
//
// The kernel goes on delivering: what waits in our hands comes again to the next daemon.
// QUIESCE_DEV is not for a device under load (ublk.Controller.Quiesce).
func (r *resource) handOver() {
	e := r.current()
	if e == nil {
		return
	}
	ctx, cancel := whileServed(context.Background(), e, restPatience)
	defer cancel()
	r.noteAbsent()
	r.restSockets(ctx)
	defer r.freezeSockets(ctx)
	if res := r.do(ctx, &replication.Command{Kind: replication.CmdHandOver}); !res.Succeeded() {
		r.log.Warn().Stringer("code", res.Code).Strs("info", res.Info).
			Msg("I/O did not come to rest: the next daemon synchronises what the activity log names")
	}
}

// absentFor is how long it counts that a peer was not there when the last daemon
// ended.
const absentFor = 10 * time.Second

// noteAbsent notes which peers are not there: the next daemon need not wait for
// them.
func (r *resource) noteAbsent() {
	s := r.status()
	r.mu.Lock()
	for _, c := range r.conns {
		c.absent = sinceBoot()
		for _, st := range s.Conns {
			if uint32(st.Peer) == c.peer && (st.State >= state.Connected || st.Version != 0) {
				c.absent = 0
			}
		}
	}
	r.mu.Unlock()
	if err := r.journal(); err != nil {
		r.log.Error().Err(err).Msg("journal")
	}
}

// awaited tells whether a Primary that comes back waits for this peer.
func (c *connection) awaited() bool {
	return c.connect && (c.absent == 0 || sinceBoot()-c.absent > absentFor)
}

// sinceBoot is a clock that daemons of one boot share.
func sinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err) // it is there since Linux 2.6.39
	}
	return time.Duration(ts.Nano())
}

// Settle waits until all that Recover began has ended: block devices of Primaries
// are served again. If ctx ends before, the error says what waits for what.
func (n *Node) Settle(ctx context.Context) error {
	n.mu.Lock()
	all := n.list()
	n.mu.Unlock()
	var errs []error
	for _, r := range all {
		back, _ := r.returning()
		if back == nil {
			continue
		}
		select {
		case <-back:
		case <-ctx.Done():
			_, why := r.returning()
			errs = append(errs, fmt.Errorf("resource %s: I/O of its block devices waits: %s", r.name(), why))
		}
	}
	return errors.Join(errs...)
}

// returning is closed when a recovered resource has its block devices back, nil if
// it was not recovered; why is what that waits for.
func (r *resource) returning() (back <-chan struct{}, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if why = r.waits; why == "" {
		why = "its peers have not answered yet"
	}
	return r.back, why
}

func (r *resource) setWaits(why string) {
	r.mu.Lock()
	r.waits = why
	r.mu.Unlock()
}

// InUse names the block devices that are live, which wait for the next daemon when
// this one ends.
func (n *Node) InUse() string {
	n.mu.Lock()
	all := n.list()
	n.mu.Unlock()
	var names []string
	for _, r := range all {
		for _, v := range r.volumeList() {
			r.mu.Lock()
			live := v.dev != nil && v.dev.live
			r.mu.Unlock()
			if live {
				names = append(names, fmt.Sprintf("%s/%d", r.name(), v.number))
			}
		}
	}
	return strings.Join(names, " ")
}
