package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/ublk"
)

// The users of a Secondary are stale if another node has written while they had a device open. The core decides that
// (role_stale.go), and refuses the promotion. The core knows every user that has read. This file tells it of the other
// users, carries its verdict over to the next daemon, and finds out when the stale users have gone.

// reportUnseenUsers tells the core of users that may have dirty pages although they have made no request. It returns
// the status afterwards. The caller holds the admin lock.
func (r *resource) reportUnseenUsers(ctx context.Context) *replication.Status {
	s := r.status()
	if !s.HasUsers && !r.isPrimary() && r.whyOpensFail() == "" && r.mayHaveDirtyPages(s) {
		r.openCount.Add(1)
		r.command(ctx, &replication.Command{Kind: replication.CmdUsers, Users: replication.UsersSeen})
		s = r.status()
	}
	if s.HasUsers {
		r.reading.Store(true) // The last close ends this.
	}
	r.journalStaleUsers(s)
	return s
}

// mayHaveDirtyPages reports whether a block device has a user, and may have been writable for it. A user without a
// descriptor is noticed late, so the present read-only flag says nothing about it.
func (r *resource) mayHaveDirtyPages(s *replication.Status) bool {
	uses := r.n.uses([]*resource{r})
	ids, _ := r.openableDevices()
	return slices.ContainsFunc(ids, func(id int) bool {
		use, v := uses[uint32(id)], r.volumeByMinor(uint32(id))
		return use.Open && (s.MayWrite.OK() || !use.Descriptor || !r.isReadOnly(v))
	})
}

// journalStaleUsers keeps the core's verdict for the next daemon. A core that is being rebuilt may not have heard the last
// verdict yet, so it can only make users stale.
func (r *resource) journalStaleUsers(s *replication.Status) {
	isServing := r.isServing()
	r.mu.Lock()
	isNews := s.Staleness > r.staleness || s.Staleness < r.staleness && isServing
	if isNews {
		r.staleness = s.Staleness
	}
	r.mu.Unlock()
	if isNews {
		r.updateJournal()
	}
}

// inheritUsers tells the new core of a Secondary that its devices may have stayed open while no daemon served them.
// The kernel cannot be asked before they are served again, and by then the peers may have changed the data.
func (r *resource) inheritUsers(ctx context.Context) {
	r.mu.Lock()
	staleness := r.staleness
	r.mu.Unlock()
	if staleness != replication.NotStale || r.whyOpensFail() == "" && r.hasDevice() {
		r.command(ctx, &replication.Command{Kind: replication.CmdUsers, Users: replication.UsersInherited, Staleness: staleness})
	}
}

// releaseStaleUsers tells the core if its stale users have gone. Otherwise it returns a *ublk.BusyError that names
// them. It serves an open or a promotion that comes so soon after the last close that followLastClose has not seen the
// close yet.
func (r *resource) releaseStaleUsers(ctx context.Context) error {
	if r.status().Staleness == replication.NotStale {
		return nil
	}
	driver, err := r.n.ensureDriver(ctx)
	if err != nil {
		return err
	}
	for _, v := range r.volumeList() {
		if err := r.checkNoOldUser(ctx, driver, v); err != nil {
			return err
		}
	}
	r.command(ctx, &replication.Command{Kind: replication.CmdUsers, Users: replication.UsersReplaced})
	r.reconcileSoon()
	return nil
}

// checkNoOldUser returns nil if a device has no user that can remember its data.
//
// The kernel can only tell whether a block device has any user. So while mount(8) has it open and waits for its first
// read, a search has to do.
func (r *resource) checkNoOldUser(ctx context.Context, driver frontend.Driver, v *volume) error {
	ids, _ := r.openableDevices()
	id, isBlock := int(v.minor), slices.Contains(ids, int(v.minor))
	if !isBlock && r.n.socketPath(v.minor) == "" {
		return nil // The volume has no device.
	}
	var inUse error
	if isBlock && r.mountCommand(v) == 0 {
		if inUse = driver.Unused(ctx, id); inUse == nil {
			return nil
		}
	}
	users, err := driver.FindUsers(ctx, id)
	if err != nil {
		return err
	}
	if isBlock {
		users = slices.DeleteFunc(users, func(u ublk.Holder) bool { return openers.IsMountCommand(u) || openers.IsProbe(u) })
	}
	if len(users) > 0 {
		return &ublk.BusyError{Path: frontend.DevicePath(driver, id), Holders: users}
	}
	return inUse
}

const staleUsersMessage = "another node may have written while a volume stayed open here, and a write of its users could undo that: " +
	"close or unmount the volumes first"

// refuseForStaleUsers returns the reply to a promotion that releaseStaleUsers has answered with err.
func (r *resource) refuseForStaleUsers(err error) control.Result {
	res := r.refusedDemotion(err)
	res.Info = append(res.Info, staleUsersMessage)
	return res
}

// refuseEarlyOpener refuses to promote the node for a write if a program has had a block device open since before a
// peer's last write. Such a program has read nothing, or it would be a stale user. But it decided what to write before
// the peer's write.
func (r *resource) refuseEarlyOpener() control.Result {
	s, users := r.status(), r.n.tracker()
	if s.PeerWroteAt == 0 || users == nil || !s.MayWrite.OK() {
		return control.OK()
	}
	written := time.Now().Add(-time.Duration(s.PeerWroteAgo))
	ids, _ := r.openableDevices()
	for _, id := range ids {
		for _, u := range users.KnownUsers(id) {
			if u.PID != 0 && u.Since.Before(written) && !openers.IsMountCommand(u) && !openers.IsProbe(u) {
				return control.Code(genl.SSDeviceInUse)
			}
		}
	}
	return control.OK()
}

// describeUsers names the known users of the resource's devices, for a message. It does not search for others.
func (r *resource) describeUsers() string {
	r.n.mu.Lock()
	driver := r.n.driver
	r.n.mu.Unlock()
	var all []string
	for _, id := range r.deviceIDs() {
		if driver == nil {
			break
		}
		users := slices.DeleteFunc(driver.KnownUsers(id), openers.IsProbe)
		if tracker := r.n.tracker(); len(users) == 0 && tracker != nil {
			users = tracker.HiddenUsers(id)
		}
		for _, u := range users {
			all = append(all, fmt.Sprintf("%s %v", frontend.DevicePath(driver, id), u))
		}
	}
	return strings.Join(all, "; ")
}

// describeThrownOutUsers names the mappings and mounts that keep the devices which a forced demotion has taken away
// from coming back.
func (r *resource) describeThrownOutUsers() string {
	var all []string
	for _, v := range r.volumeList() {
		r.mu.Lock()
		isAway := v.dev == nil || v.dev.dropped
		r.mu.Unlock()
		if !isAway {
			continue
		}
		for _, u := range ublk.HoldersOfStopped(int(v.minor)) {
			all = append(all, fmt.Sprintf("%s %v", ublk.BlockPath(int(v.minor)), u))
		}
	}
	return strings.Join(all, "; ")
}

// namesOfStoppedHolders returns the end of a message that names what holds a volume's stopped device, or "".
func namesOfStoppedHolders(v *volume) string {
	if holders := ublk.HoldersOfStopped(int(v.minor)); len(holders) > 0 {
		return fmt.Sprintf(" (%v)", &ublk.BusyError{Path: ublk.BlockPath(int(v.minor)), Holders: holders})
	}
	return ""
}

// addUserFacts says which users keep a Secondary from being promoted.
func (r *resource) addUserFacts(f *genl.ResourceFacts, s *replication.Status) {
	switch {
	case s.FailIO:
		f.ThrownOutUsers = fitNetlink(r.describeThrownOutUsers())
	case s.Staleness != replication.NotStale:
		f.StaleUsers = fitNetlink(r.describeUsers())
	}
}
