package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/ublk"
)

// statusInquiryTimeout is how long a status waits for the kernel to say whether a device is open.
const statusInquiryTimeout = 500 * time.Millisecond

// openMinors returns, for each minor of the given resources, whether its block device or socket is in use. It waits a
// moment for the kernel if the last answer has expired.
func (n *Node) openMinors(all []*resource) map[uint32]bool {
	if users := n.tracker(); users != nil {
		var ids []int
		for _, r := range all {
			devices, _ := r.openableDevices()
			ids = append(ids, devices...)
		}
		users.Settle(ids, statusInquiryTimeout)
	}
	used := map[uint32]bool{}
	for minor, use := range n.uses(all) {
		used[minor] = use.Open
	}
	return used
}

// uses says how devices are used, by minor. It does not wait for the kernel.
func (n *Node) uses(all []*resource) map[uint32]ublk.Use {
	n.mu.Lock()
	driver := n.driver
	n.mu.Unlock()
	if driver == nil {
		return nil
	}
	var ids []int
	for _, r := range all {
		ids = append(ids, r.deviceIDs()...)
	}
	used := map[uint32]ublk.Use{}
	for id, use := range driver.Uses(ids) {
		used[uint32(id)] = use
	}
	return used
}

func (r *resource) deviceIDs() (ids []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.dev != nil {
			ids = append(ids, v.dev.id)
		}
	}
	return ids
}

// openCloseCount returns a number that grows whenever a block device may have been opened or closed. It is
// a best effort, because ublk does not report opens.
func (n *Node) openCloseCount() uint64 {
	if users := n.tracker(); users != nil {
		return users.Changes()
	}
	return 0
}

// hasDevice reports whether any volume of the resource has a device.
func (r *resource) hasDevice() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.volumes, func(v *volume) bool { return v.dev != nil })
}

// openableDevices returns the ids of the resource's block devices, and whether it has NBD sockets.
// A device that a forced demotion has taken from its users is left out: as with DRBD, those users
// keep no peer from being promoted.
func (r *resource) openableDevices() (ids []int, sockets bool) {
	for _, v := range r.volumeList() {
		r.mu.Lock()
		openable := v.dev != nil && !v.dev.dropped
		r.mu.Unlock()
		switch {
		case !openable:
		case r.n.socketPath(v.minor) != "":
			sockets = true
		default:
			ids = append(ids, int(v.minor))
		}
	}
	return ids, sockets
}

// checkUnused returns nil if the kernel says that nobody has a block device open.
func (r *resource) checkUnused(ctx context.Context, id int) error {
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	return driver.Unused(ctx, id)
}

// openWatcher tells resources that their block devices have been opened or closed, a moment after that has
// happened.
type openWatcher struct {
	closeExpected chan struct{}
	end           context.CancelFunc // It is nil until start is called.
	tasks         sync.WaitGroup
}

// closeInterval is how often the watcher polls while a resource waits for its last close. A close in a
// container or inside the kernel causes no event.
const closeInterval = time.Second

// expectClose tells the watcher that a resource has begun to wait for its last close.
func (w *openWatcher) expectClose() {
	select {
	case w.closeExpected <- struct{}{}:
	default:
	}
}

// start starts the watcher's goroutines. It is called once, with n.mu held.
func (w *openWatcher) start(n *Node, users *openers.Tracker) {
	ctx, end := context.WithCancel(context.Background())
	w.end = end
	w.tasks.Go(func() { w.run(ctx, n, users) })
	w.tasks.Go(func() {
		if err := users.Follow(ctx); err != nil {
			n.cfg.Log.Warn().Err(err).Msg("opens of block devices are noticed by their first request, closes a second late")
		}
	})
}

func (w *openWatcher) stop() {
	if w.end != nil {
		w.end()
		w.tasks.Wait()
	}
}

func (w *openWatcher) run(ctx context.Context, n *Node, users *openers.Tracker) {
	var last map[uint32]ublk.Use
	var tick <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-users.Changed():
		case <-w.closeExpected:
		case <-tick:
		}
		begin := time.Now()
		all := n.resourceList()
		all = slices.DeleteFunc(all, func(r *resource) bool { return r.currentRole() == commandedPrimary })
		now := n.uses(all)
		tick = nil
		for _, r := range all {
			r.followUses(last, now)
			if r.heldByOpeners() {
				tick = time.After(closeInterval)
			}
		}
		last = now
		// Each round costs some system calls for each device, so the rounds get a quarter of the time.
		time.Sleep(min(3*time.Since(begin), maxThrottle))
	}
}

// promoteForKernel promotes the resource for a writable mount or mapping, unless that is being tried. Such a user
// stays although a promotion fails, and may not write for a long time, so each round of the watcher tries again.
func (r *resource) promoteForKernel(id int) {
	if r.isPromotingForKernel.CompareAndSwap(false, true) {
		r.spawn(func() {
			defer r.isPromotingForKernel.Store(false)
			r.admitOpener(id, true)
		})
	}
}

// followUses compares two rounds of the watcher. For each new opener of a block device it does what DRBD
// does during the open.
func (r *resource) followUses(last, now map[uint32]ublk.Use) {
	open := false
	for _, id := range r.deviceIDs() {
		was, is := last[uint32(id)], now[uint32(id)]
		open = open || is.Open
		if r.n.socketPath(uint32(id)) != "" {
			continue
		}
		if is.KernelWrites && !r.isPrimary() {
			r.promoteForKernel(id)
		}
		if was == is {
			continue
		}
		r.n.publisher.changed(r.name())
		r.reconcileSoon()
		if is.Open && !was.Open || is.Writable && !was.Writable {
			r.spawn(func() { r.admitOpener(id, is.Writable) })
		}
	}
	if !open && r.awaitsClose.Swap(false) { // The opener came and went between two rounds.
		r.reconcileSoon()
	}
}
