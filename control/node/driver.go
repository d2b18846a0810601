package node

import (
	"context"
	"errors"

	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/ublk"
)

// errClosing is the error of a command that needs something new while the daemon is stopping.
var errClosing = errors.New("the daemon is stopping")

// ensureDriver returns the driver of the devices. The driver is opened at its first use, because a node
// without volumes needs none.
func (n *Node) ensureDriver(ctx context.Context) (frontend.Driver, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.driver != nil {
		return n.driver, nil
	}
	if n.closed {
		return nil, errClosing
	}
	open := n.openDriver
	if n.cfg.testDriver != nil {
		open = n.cfg.testDriver
	}
	d, err := open(ctx)
	if err == nil {
		n.driver = d
	}
	return d, err
}

// openDriver opens the ublk driver. On a machine without ublk it falls back to NBD sockets.
func (n *Node) openDriver(ctx context.Context) (frontend.Driver, error) {
	d, err := frontend.OpenKernel(ctx, n.cfg.Self, n.cfg.Log)
	switch {
	case err == nil:
		if d, err = n.withSockets(d); err == nil {
			n.openWatcher.start(n, frontend.TrackerOf(d))
		}
		return d, err
	case !errors.Is(err, ublk.ErrNoDriver):
		return nil, err
	case n.cfg.BlockDevicesOnly: // reconcileDevices tries again, and so finds a driver that is loaded later.
		return nil, err
	}
	n.cfg.Log.Warn().Err(err).Str("sockets", n.runPath("nbd")).Msg("no block devices on this machine: volumes are served by NBD")
	return n.openSockets(ctx)
}

// withSockets adds NBD sockets to a driver of block devices, for the volumes that Config.Sockets lists.
func (n *Node) withSockets(kernel frontend.Driver) (frontend.Driver, error) {
	s, err := n.newSockets()
	if err != nil {
		return nil, errors.Join(err, kernel.Close())
	}
	return frontend.Mixed(kernel, s, n.cfg.MaxIO), nil
}

// canResize reports whether the driver can change the size of a live device.
func (n *Node) canResize() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.driver != nil && n.driver.CanResize()
}

// hasFixedSizes reports whether the driver is known, and cannot resize a live device.
func (n *Node) hasFixedSizes() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.driver != nil && !n.driver.CanResize()
}

// tracker returns the Tracker that follows who has the block devices open, or nil on a node without block devices.
func (n *Node) tracker() *openers.Tracker {
	n.mu.Lock()
	defer n.mu.Unlock()
	return frontend.TrackerOf(n.driver)
}

// MarkedDevices returns the paths of the block devices that daemons of this network namespace have
// made, and that are still there for their users.
func MarkedDevices(ctx context.Context) ([]string, error) { return frontend.MarkedDevices(ctx) }
