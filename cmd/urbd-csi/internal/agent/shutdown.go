package agent

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/pause"
)

// This file releases the volumes when a node shuts down without a drain. Their I/O would otherwise wait for a daemon
// that has ended, and hang the shutdown. The daemon keeps serving for as long as the node is Primary
// (cmd/urbd/shutdown.go), and the agent unmounts and demotes meanwhile.

const (
	// leaveTimeout is how long pods may take to end. The daemon waits ten seconds longer.
	leaveTimeout = 45 * time.Second
	// quorumTimeout is how long I/O may wait for quorum meanwhile. The network may have gone down first.
	quorumTimeout = 5 * time.Second
	leavePeriod   = 100 * time.Millisecond
)

// Leave releases all volumes, but only once the kubelet has ended too. A running kubelet could start a container on a
// folder that is no longer mounted, and it starts another agent anyway.
func (a *Agent) Leave() {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	for !a.hasKubeletEnded() {
		if pause.For(ctx, leavePeriod) != nil {
			return
		}
	}
	ids, err := heldIDs()
	a.log.Info().Err(err).Msg("the kubelet has ended: giving all volumes up")
	var all sync.WaitGroup
	for _, id := range ids {
		all.Go(func() {
			if err := errors.Join(a.endFill(ctx, id), a.giveUp(ctx, id)); err != nil {
				a.log.Warn().Str("volume", id).Err(err).Msg("the volume was not given up")
			}
		})
	}
	all.Wait()
}

func (a *Agent) hasKubeletEnded() bool {
	sockets := a.KubeletDir + "/pod-resources"
	conn, err := net.Dial("unix", sockets+"/kubelet.sock")
	if err == nil {
		_ = conn.Close() // Nothing was sent.
	}
	_, noFolder := os.Stat(sockets) // Without the folder, nothing is known of the kubelet.
	return noFolder == nil && (errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, os.ErrNotExist))
}

// giveUp demotes this node when the last container has closed a volume. After a timeout or the loss of quorum it forces
// the demotion, and the volume's I/O fails.
func (a *Agent) giveUp(ctx context.Context, id string) error {
	if r, err := running(id); err != nil || r == nil || r.Info.Role != genl.RolePrimary {
		return err
	}
	device, err := a.device(ctx, id)
	if err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { // Each step may wait for quorum.
		flush(device) // The network may not last until the pods have ended.
		err := retry(ctx, func() error {
			if err := a.unmountAll(device); err != nil {
				return err
			}
			return a.release(ctx, id)
		})
		if err != nil {
			flush(device)
		}
		ended <- err
	}()
	for hadQuorum := time.Now(); time.Since(hadQuorum) < quorumTimeout; {
		select {
		case err := <-ended:
			if err == nil {
				return nil
			}
			hadQuorum = time.Time{}
		case <-time.After(leavePeriod):
			if ctx.Err() == nil && hasQuorum(id) {
				hadQuorum = time.Now()
			}
		}
	}
	a.log.Warn().Str("volume", id).Msg("the volume is still in use or has no quorum: its I/O fails from now on")
	return adm(context.WithoutCancel(ctx), "secondary", "--force", id)
}

func hasQuorum(id string) bool {
	r, _ := running(id) // Without a daemon there is none.
	return describe(&volume.Copy{}, r).IsQuorate()
}

// flush writes what the kernel has cached of a device and of its file system, as far as that is possible.
func flush(device string) {
	if f, err := os.Open(device); err == nil {
		_ = unix.IoctlSetInt(int(f.Fd()), unix.BLKFLSBUF, 0)
		_ = f.Sync()
		_ = f.Close()
	}
}

// unmountAll removes the kubelet's mounts of a file system. Each container has mounts of its own, so the file system
// stays open until the last container has ended.
func (a *Agent) unmountAll(device string) error {
	paths, err := mountsOf(device)
	for _, path := range slices.Backward(paths) {
		if strings.HasPrefix(path, a.KubeletDir+"/") {
			err = errors.Join(err, a.dropMount(path))
		}
	}
	return err
}

// mountsOf returns where the file system of a device is mounted.
func mountsOf(device string) (paths []string, err error) {
	found, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Source != device, false })
	for _, m := range found {
		if !slices.Contains(paths, m.Mountpoint) {
			paths = append(paths, m.Mountpoint)
		}
	}
	return paths, err
}

// unstageIfUnused does at once what the kubelet would ask for next, if a file system has no mount but its staging path. A
// kubelet that shuts its node down waits only for the pods' mounts before it stops the daemon.
func (a *Agent) unstageIfUnused(ctx context.Context, id, device string) error {
	return a.locked(ctx, id, func() error {
		paths, err := mountsOf(device)
		if err != nil || len(paths) != 1 || !hasQuorum(id) {
			return err
		}
		if err := a.dropMount(paths[0]); err != nil {
			return err
		}
		return a.release(ctx, id)
	})
}
