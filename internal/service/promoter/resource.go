package promoter

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file queries the daemon for the resource's state, and converts the answer for package rules. Each query also has
// a Primary renew its lease: a majority's confirmation that no other node will be promoted for a short time.

// daemonTimeout is how long the loop waits for the daemon. The addresses have expired by then.
const daemonTimeout = 2 * time.Second

// daemon is the promoter's connection to the daemon. It reconnects after an upgrade or a crash.
type daemon struct{ client *netlink.Client }

// ask sends one request to the daemon, and waits at most daemonTimeout for the answer.
func (d *daemon) ask(question func(*netlink.Client) error) (err error) {
	if d.client == nil {
		if d.client, err = netlink.Dial(); err != nil {
			return err
		}
	}
	limit := time.AfterFunc(daemonTimeout, d.client.Interrupt)
	if err = question(d.client); !limit.Stop() || err != nil {
		d.hangUp()
	}
	return err
}

func (d *daemon) hangUp() {
	if d.client != nil {
		d.client.Close()
		d.client = nil
	}
}

// sendNote hands the daemon a note for the peers.
func (d *daemon) sendNote(resource, note string) error {
	m := genl.NewMessage(genl.CmdTellService, genl.NoMinor, 0)
	m.PutContext(genl.Named(resource))
	m.Put(&genl.ServiceParms{Note: note})
	return d.ask(func(c *netlink.Client) error {
		_, err := c.Do(m)
		return err
	})
}

// load returns the current state of the resource, and has a Primary renew its lease. The error says why the resource
// cannot be used.
func (d *daemon) load(name string) (*control.Resource, error) {
	var t *client.Tree
	err := d.ask(func(c *netlink.Client) (err error) {
		t, err = client.ConfirmPrimary(c, name)
		return err
	})
	switch {
	case release.IsRefusal(err):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("the daemon does not answer: %w", err)
	case len(t.Resources) == 0 || len(t.Resources[0].Devices) == 0:
		return nil, fmt.Errorf("%s %w: run 'urbdadm up %[1]s'", name, errNotUp)
	case t.Resources[0].Facts.Unresponsive || t.Resources[0].Facts.Recovering != "" && !isReplaced(&t.Resources[0]):
		return nil, fmt.Errorf("the daemon does not serve %s at the moment: 'urbdadm health' says why", name)
	}
	return &t.Resources[0], nil
}

// isReplaced reports whether another node has been promoted in this node's place. A restarted daemon that finds this
// out while it resumes as Primary waits until it is demoted.
func isReplaced(r *control.Resource) bool {
	return slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Facts.Replaced })
}

var errNotUp = errors.New("is not up")

// LoadResource returns a resource as a promoter would see it.
func LoadResource(name string) (*control.Resource, error) {
	var d daemon
	defer d.hangUp()
	return d.load(name)
}

// IsCandidate reports whether a service may run on this node.
func IsCandidate(r *control.Resource, s *servicefile.Service) bool {
	return s.OnDiskless || hasOwnDisks(r)
}

// hasOwnDisks reports whether this node is meant to have a disk.
func hasOwnDisks(r *control.Resource) bool {
	return slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !d.Info.IntentionalDiskless })
}

// HasGoodDisks reports whether all volumes have an UpToDate disk on this node.
func HasGoodDisks(r *control.Resource) bool {
	return !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.UpToDate })
}

// resourceFacts converts the daemon's state of a resource into the input of package rules. askedAt is a time before the
// daemon was asked.
func resourceFacts(r *control.Resource, askedAt time.Duration) *rules.Resource {
	f := &rules.Resource{IsPrimary: r.Info.Role == genl.RolePrimary || isReplaced(r), IsReplaced: isReplaced(r), HasQuorum: true, ConfirmedAt: askedAt,
		MayPromote: client.PromotionOf(r).May, HasDisk: HasGoodDisks(r), HasRival: rivalOf(r) != "", HasUnmetDisk: hasUnmetDisk(r)}
	for i := range r.Devices {
		d := &r.Devices[i]
		f.HasQuorum = f.HasQuorum && d.Info.HasQuorum
		f.ConfirmedAt = min(f.ConfirmedAt, askedAt-time.Duration(d.Facts.ConfirmedMsAgo)*time.Millisecond)
		if !d.Facts.Confirmed {
			f.ConfirmedAt = 0
		}
	}
	if f.HasQuorum && needsNoLease(r) {
		f.ConfirmedAt = askedAt
	}
	for i := range r.Connections {
		c := &r.Connections[i]
		isConnected := c.Info.State == genl.Connected
		if isConnected && c.Info.Role == genl.RolePrimary {
			f.Primary = c.Net.Name
		}
		f.PrimaryIsLost = f.PrimaryIsLost || !isConnected && c.Facts.LastRole == genl.RolePrimary
		if note := servicefile.ParseNote(c.Facts.ServiceNote); isConnected && note != nil && note.HasFailed {
			f.PeerHasFailed = true
		}
		f.PrimaryReturns = f.PrimaryReturns || c.Facts.PrimaryReturns
		lacksDisk := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Info.DiskState != genl.UpToDate })
		if isConnected && !lacksDisk {
			f.FitPeers++
		}
		if isConnected && !lacksDisk && c.PeerNodeID < r.Opts.NodeID {
			f.Rank++
		}
	}
	return f
}
