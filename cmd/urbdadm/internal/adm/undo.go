package adm

import (
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/config"
)

// This file takes back the steps of a command whose later step has failed. The output of "urbdsetup show" is a valid
// configuration, so the way back is an adjust to what show printed before the command.

// canBeUndone reports whether a failed plan can be rolled back. A change of this node's id can, until it has touched
// the meta data or taken the resource down.
func (p *plan) canBeUndone() bool {
	givesUpOldID := func(c *call) bool { return c.begun && (c.tool == toolMeta || c.name == "down") }
	return p.reversible && !(p.renumbers && slices.ContainsFunc(p.calls[stagePrereq], givesUpOldID))
}

// undo returns a resource to the configuration before, and tells the user whether that has worked. before is nil if the
// resource was not up. A disk that the command has attached to an existing volume stays attached, because it may be a
// good copy by now.
func (a *app) undo(name string, before *running) {
	back, opts := *a, *a.opts
	opts.passOn, opts.command = nil, "adjust"
	back.opts, back.many = &opts, false
	calls, err := back.wayBack(name, before)
	if err == nil && len(calls) == 0 {
		return
	}
	if err != nil || back.doAll(calls) != 0 {
		fmt.Fprintf(a.stderr, "%s: the earlier steps could not be taken back. '%s adjust %[1]s' goes on when the cause is fixed.\n", name, a.name)
		return
	}
	fmt.Fprintf(a.stderr, "%s: the earlier steps were taken back.\n", name)
}

// wayBack returns the calls that undo runs. It leaves out the connects of connections that were StandAlone before.
func (a *app) wayBack(name string, before *running) ([]*call, error) {
	now, err := a.runningResource(name)
	switch {
	case err != nil || now == nil:
		return nil, err
	case before == nil:
		return []*call{setup(name, "down", name)}, nil
	}
	conf, err := (&config.Tree{Resources: []*config.ResourceSection{before.ResourceSection}}).Resolve()
	if err != nil {
		return nil, err
	}
	res, s := conf.List[0], &stages{}
	(&differ{a: a, t: target{local: local{res, res.Hosts[0], a.node}, name: name}, s: s, run: now}).resource()
	return slices.DeleteFunc(slices.Concat(s.calls[:]...), func(c *call) bool {
		switch c.name {
		case "connect", "wait-connect-connection":
			return standAlone(before.connection(c.peer()))
		case "detach":
			return slices.ContainsFunc(before.host.Volumes, func(v *config.VolumeSection) bool {
				return itoa(v.Minor) == c.args[2] && !before.hasDisk(v.VNR) && !s.onMinor("del-minor", v.Minor)
			})
		}
		return false
	}), nil
}

// lockTimeout is how long up and adjust wait for another run that works on the same resource.
const lockTimeout = 10 * time.Second

// lockResources keeps other runs of up and adjust away from the targets, so that neither undoes the
// work of the other. It returns the names of those that it could lock; the command goes on with the
// others too. Each resource has one byte of a file as its lock.
func (a *app) lockResources(targets []target) (locked map[string]bool, unlock func()) {
	locked = map[string]bool{}
	if a.opts.dryRun {
		return locked, func() {}
	}
	f, err := os.OpenFile(filepath.Join(runDir, "adjust.lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return locked, func() {}
	}
	end := time.Now().Add(lockTimeout)
	for _, t := range targets {
		lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: int64(crc32.ChecksumIEEE([]byte(t.res.Name))), Len: 1}
		err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock)
		for err == unix.EAGAIN && time.Now().Before(end) {
			time.Sleep(20 * time.Millisecond) // The blocking call would have no timeout.
			err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock)
		}
		locked[t.res.Name] = err == nil
	}
	return locked, func() { _ = f.Close() }
}
