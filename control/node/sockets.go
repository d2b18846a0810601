package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/ublk/nbd"
)

// KeepSockets is the subcommand with which the daemon starts the socket holder, a process that runs hold.Serve. It
// holds the sockets of the volumes and of their clients until the next daemon asks for them.
const KeepSockets = "keep-sockets"

// openSockets returns a driver that serves all volumes by NBD sockets.
func (n *Node) openSockets(context.Context) (frontend.Driver, error) { return n.newSockets() }

func (n *Node) newSockets() (*frontend.Sockets, error) {
	return frontend.NewSockets(frontend.SocketConfig{
		Dir: n.runPath("nbd"), ConfFile: n.cfg.Sockets, HolderCommand: []string{n.cfg.Self, KeepSockets}, Log: n.cfg.Log,
	}, socketVolumes{n})
}

// socketVolumes implements frontend.Volumes with the resources of a node.
type socketVolumes struct{ n *Node }

func (s socketVolumes) Names(id int) []string {
	r, v := s.n.findMinor(uint32(id))
	if r == nil {
		return nil
	}
	return []string{fmt.Sprintf("%s/%d", r.name(), v.number)}
}

func (s socketVolumes) Tag(id int) uint64 {
	r, v := s.n.findMinor(uint32(id))
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.tag
}

func (s socketVolumes) IsMidUpgrade() bool { return s.n.isMidUpgrade.Load() }

func (s socketVolumes) Gate(id int) nbd.Gate {
	return func(ctx context.Context, who nbd.Client) error { return s.n.admitClient(ctx, uint32(id), who) }
}

func (s socketVolumes) OnClientChange(id int) func() {
	r, _ := s.n.findMinor(uint32(id))
	return func() {
		s.n.publisher.changedMinor(uint32(id))
		if r != nil {
			r.reconcileSoon()
		}
	}
}

// sockets returns the driver of the NBD sockets, or nil while no driver is open.
func (n *Node) sockets() *frontend.Sockets {
	n.mu.Lock()
	defer n.mu.Unlock()
	return frontend.SocketsOf(n.driver)
}

// socketPath returns the path of a minor's socket, or "" if it has none.
func (n *Node) socketPath(minor uint32) string {
	if s := n.sockets(); s != nil {
		return s.LivePath(int(minor))
	}
	return ""
}

// socketPaths returns socketPath for each minor of the resource.
func (r *resource) socketPaths() map[uint32]string {
	paths := map[uint32]string{}
	for _, v := range r.volumeList() {
		paths[v.minor] = r.n.socketPath(v.minor)
	}
	return paths
}

// socketClients names the programs that are connected to the NBD socket of a minor.
func (n *Node) socketClients(minor uint32) string {
	s := n.sockets()
	if s == nil {
		return ""
	}
	var names []string
	for _, c := range s.Clients(int(minor)) {
		names = append(names, fmt.Sprintf("%s (pid %d)", c.Name, c.PID))
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

// socketHints says how to reach volumes that have no block device.
func (r *resource) socketHints(ctx context.Context, vols []*volume) (hints []string) {
	driver, err := r.n.ensureDriver(ctx)
	s := frontend.SocketsOf(driver)
	if err != nil || s == nil {
		return nil
	}
	why := ""
	if driver == frontend.Driver(s) {
		why = "This machine has no ublk driver. "
	}
	for _, v := range vols {
		if !s.Has(int(v.minor)) {
			continue
		}
		path := s.Path(int(v.minor))
		hints = append(hints, fmt.Sprintf("%sVolume %d is at nbd+unix:///?socket=%s for QEMU and libnbd; for a block device: urbd nbd-device %s /dev/nbd0", why, v.number, path, path))
	}
	return hints
}

// socketServers returns the NBD servers of the resource's volumes.
func (r *resource) socketServers() (all []*nbd.Server) {
	s := r.n.sockets()
	if s == nil {
		return nil
	}
	for _, v := range r.volumeList() {
		if server := s.Server(int(v.minor)); server != nil {
			all = append(all, server)
		}
	}
	return all
}

// drainSockets stops reading requests from the clients of sockets, and waits until those that were read
// are answered. Requests that take too long are left to the next daemon.
func (r *resource) drainSockets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainStallTimeout/2)
	defer cancel()
	var all sync.WaitGroup
	for _, s := range r.socketServers() {
		all.Go(func() { s.Quiesce(ctx) })
	}
	all.Wait()
}

// freezeSockets stops the NBD servers, so that the requests still under way can go to the next daemon.
func (r *resource) freezeSockets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for _, s := range r.socketServers() {
		s.Freeze(ctx)
	}
}
