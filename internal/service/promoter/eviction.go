package promoter

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/service/promoter/evict"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file kills every process that holds the volumes of a node which loses the Primary role, even outside the
// service's units. A virtual machine of libvirt is such a holder, and would otherwise keep running beside its successor
// on the new Primary.

// inspectionTimeout is how long a forced demotion waits for the holders to be identified.
const inspectionTimeout = 2 * time.Second

// eviction is the main loop's state for killing the holders.
type eviction struct {
	devices []control.Device // The volumes, as the daemon has shown them last.

	// A daemon that connects to the new Primary may demote itself, which removes the block devices, and a daemon that
	// crashes loses its NBD clients. The holders cannot be found afterwards, so they are identified ahead of time. Each
	// function may be nil.
	whileHealthy  func() *evict.Holders // Replaced whenever usage changes.
	atQuorumLoss  func() *evict.Holders
	usage         string // The phase, and what the daemon has said of the volumes' users.
	hasLostDaemon bool   // The daemon has failed to answer since this node was last a healthy Primary.
}

// inspection returns a function that identifies the holders at its first call.
func (p *promoter) inspection() func() *evict.Holders {
	v := evict.Volumes{Mounts: map[string]string{}}
	for _, d := range p.eviction.devices {
		if d.Stats.Socket != "" {
			v.Sockets = append(v.Sockets, d.Stats.Socket)
		} else {
			v.Devices = append(v.Devices, Device(&d))
		}
	}
	for _, m := range p.service.Mounts {
		v.Mounts[m.Dir] = volumeLink(p.resource, m.Volume)
	}
	return sync.OnceValue(func() *evict.Holders {
		holders, err := evict.Inspect(v)
		if err != nil {
			p.log.Warn().Err(err).Msg("some holders of the volumes cannot be found")
		}
		return holders
	})
}

// trackHolders is called with each answer of the daemon. It identifies the holders again when the use of the volumes
// changes, and when quorum is lost.
func (p *promoter) trackHolders(r *control.Resource, f *rules.Resource) {
	e := &p.eviction
	e.devices = r.Devices
	switch {
	case p.machine.Phase == rules.Standby:
		*e = eviction{devices: r.Devices}
	case p.service.Mode == servicefile.Paused && !f.IsPrimary: // An administrator may have ended the clients, and demoted.
		e.usage, e.whileHealthy = "", nil
	case f.IsPrimary && f.HasQuorum && !f.IsReplaced:
		e.atQuorumLoss, e.hasLostDaemon = nil, false
		usage := p.machine.Phase.String()
		for _, d := range r.Devices {
			usage += fmt.Sprintln(d.Minor, d.Info.IsOpen, d.Facts.Clients)
		}
		if usage != e.usage {
			e.usage, e.whileHealthy = usage, p.inspection()
			go e.whileHealthy()
		}
	case f.IsPrimary && e.atQuorumLoss == nil:
		e.atQuorumLoss = p.inspection()
		go e.atQuorumLoss()
	}
}

// killHolders kills the holders in the background. With force it also demotes, as soon as the holders are identified.
// The demotion must not wait for them to exit, because they may be blocked in I/O that only the demotion fails.
func (p *promoter) killHolders(force bool) {
	inspections := []func() *evict.Holders{p.inspection()}
	for _, earlier := range []func() *evict.Holders{p.eviction.atQuorumLoss, p.eviction.whileHealthy} {
		if earlier != nil && (!force || p.eviction.hasLostDaemon) { // Otherwise the new inspection finds all holders, and a former client is spared.
			inspections = append(inspections, earlier)
		}
	}
	inspected := make(chan struct{})
	go func() {
		inspections[0]()
		close(inspected)
		for _, holders := range inspections {
			holders().Kill(func(pid int, name string) {
				p.log.Warn().Int("pid", pid).Str("program", program.OneLine(name)).Msg("killing a program that holds a volume")
			})
		}
	}()
	if !force {
		return
	}
	p.log.Warn().Msg("demoting by force")
	go func() {
		select {
		case <-inspected:
		case <-time.After(inspectionTimeout):
		}
		if err := program.Run(context.Background(), p.setup, "secondary", "--force", p.resource); err != nil {
			p.log.Warn().Err(err).Msg("the forced demotion has failed")
		}
	}()
}
