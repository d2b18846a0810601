package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/pause"
)

// This file builds the report that the controller fetches every second: the node's free space and addresses, and for
// each volume its files and the daemon's state. The other files also query the daemon through it.

const (
	// reportTimeout is below the time for which the controller waits for a report.
	reportTimeout = 2 * time.Second
	stepTimeout   = 10 * time.Second
)

// resources asks the daemon for one resource, or with "" for all.
func resources(name string, timeout time.Duration) ([]control.Resource, error) {
	daemon, err := netlink.Dial()
	if err != nil {
		return nil, err
	}
	defer daemon.Close()
	defer time.AfterFunc(timeout, daemon.Interrupt).Stop()
	tree, err := client.Load(daemon, name)
	if err != nil {
		return nil, err
	}
	return tree.Resources, nil
}

// running returns the resource of a volume, or nil if that is not up.
func running(id string) (*control.Resource, error) {
	all, err := resources(id, stepTimeout)
	if err != nil {
		return nil, fmt.Errorf("the daemon of this node does not answer: %w", err)
	}
	if r := control.FindResource(all, id); r != nil && len(r.Devices) > 0 {
		return r, nil
	}
	return nil, nil
}

// retry repeats a step until it succeeds, and returns its last error if ctx ends first.
func retry(ctx context.Context, step func() error) error {
	for wait := 20 * time.Millisecond; ; wait = min(wait*3/2, 500*time.Millisecond) {
		if err := step(); err == nil || pause.For(ctx, wait) != nil {
			return err
		}
	}
}

// describe fills c with the daemon's state of the volume, and returns c. r is nil if the resource is not up.
func describe(c *volume.Copy, r *control.Resource) *volume.Copy {
	if r == nil || len(r.Devices) == 0 {
		return c
	}
	d := &r.Devices[0]
	c.IsUp, c.IsPrimary, c.HasQuorum, c.MayPromote = true, r.Info.Role == genl.RolePrimary, d.Info.HasQuorum, client.PromotionOf(r).May
	c.IsGood, c.IsTieBreaker, c.Size = d.Info.DiskState == genl.UpToDate, d.Info.IntentionalDiskless, int64(d.Stats.Size<<9)
	c.HasData = c.IsGood || d.Info.DiskState == genl.Consistent || d.Info.DiskState == genl.Outdated
	c.HasFailed = d.Info.DiskState == genl.Diskless && !c.IsTieBreaker
	c.Sector = int(d.Conf.BlockSize)
	c.Peers = map[string]volume.Peer{}
	for _, conn := range r.Connections {
		if conn.Net.Witness != "" {
			c.Witness = &volume.Peer{IsConnected: conn.Info.State == genl.Connected}
			continue
		}
		peer := conn.PeerDevice(d.Volume)
		c.Peers[conn.Net.Name] = volume.Peer{IsConnected: conn.Info.State == genl.Connected, IsPrimary: conn.Info.Role == genl.RolePrimary,
			IsGood: peer != nil && peer.Info.DiskState == genl.UpToDate}
	}
	return c
}

// Report says what the node has of one volume, or with "" of all. It fails if the pool is not mounted.
func (a *Agent) Report(only string) (*volume.Report, error) {
	if err := a.checkPool(); err != nil {
		return nil, err
	}
	ids, err := heldIDs()
	if err != nil {
		return nil, err
	}
	r := &volume.Report{Daemon: volume.Running, Addresses: ownAddresses(), Sector: poolSector(), Copies: map[string]*volume.Copy{}}
	all, err := resources(only, reportTimeout)
	if errors.Is(err, netlink.ErrInterrupted) || errors.Is(err, syscall.EAGAIN) {
		r.Daemon = volume.Stuck
	} else if err != nil {
		r.Daemon = volume.Absent
	}
	for _, id := range ids {
		if only != "" && id != only {
			continue
		}
		if c := held(id); c != nil {
			c.IsZeroing, c.IsFilling = a.zeroingOf(id).isRunning(), a.isFilling(id)
			r.Copies[id] = describe(c, control.FindResource(all, id))
		}
	}
	a.mu.Lock()
	r.Groups, r.GroupSectors = a.groups, a.sectors
	a.mu.Unlock()
	if a.NBDHelper == "" {
		r.Unfit = unfitness(len(ids) + 1)
	}
	if r.Host, err = os.Hostname(); err != nil {
		return nil, err
	}
	r.Free, err = a.free(ids)
	return r, err
}

// unfitness says why the kernel cannot provide that number of ublk devices, or returns "".
func unfitness(volumes int) string {
	if err := machine.MayAddUblkDevice(); err != nil {
		return err.Error()
	}
	if _, err := os.Stat("/dev/ublk-control"); err != nil {
		return "It has no ublk driver. Run 'modprobe ublk_drv' there, also at each boot. That needs Linux 6.8 or later with CONFIG_BLK_DEV_UBLK."
	}
	if f := machine.This().Ublk(volumes, true); f.Problem != "" {
		return f.Problem + " " + f.Remedy
	}
	return ""
}
