package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// find loads the resource of a call and prints that there is none, if so.
func (t *tool) find(c *call) (*control.Resource, int) {
	tr, err := client.Load(t.client, c.id.ResourceName)
	if err != nil {
		return nil, t.fail(err)
	}
	r := control.FindResource(tr.Resources, c.id.ResourceName)
	if r == nil {
		return nil, t.noResource(c.id.ResourceName)
	}
	return r, exitOK
}

func (t *tool) findConnection(c *call) (*control.Resource, *control.Connection, int) {
	r, code := t.find(c)
	if r == nil {
		return nil, nil, code
	}
	conn := r.Connection(c.id.PeerNodeID)
	if conn == nil {
		return r, nil, t.refuse(exitNotFound, refusal.Because("%s: No such connection", r.Name).Then("%s", adviseOnPeer(r)))
	}
	return r, conn, exitOK
}

func (t *tool) findDevice(c *call) (*control.Resource, *control.Device, int) {
	tr, err := client.Load(t.client, "")
	if err != nil {
		return nil, nil, t.fail(err)
	}
	r, d := control.FindMinor(tr.Resources, c.minor)
	if d == nil {
		return nil, nil, t.notUp(refusal.Because("%s: No such device", c.object()).Then("%s", nextSteps[genl.ErrMinorInvalid]))
	}
	return r, d, exitOK
}

func role(t *tool, c *call) int {
	r, code := t.find(c)
	if r != nil {
		fmt.Fprintln(t.out, r.Info.Role)
	}
	return code
}

func peerRole(t *tool, c *call) int {
	_, conn, code := t.findConnection(c)
	if conn != nil {
		fmt.Fprintln(t.out, conn.Info.Role)
	}
	return code
}

func cstate(t *tool, c *call) int {
	_, conn, code := t.findConnection(c)
	if conn != nil {
		fmt.Fprintln(t.out, conn.Info.State)
	}
	return code
}

// dstate prints our disk state and that of each peer.
func dstate(t *tool, c *call) int {
	r, d, code := t.findDevice(c)
	if d == nil {
		return code
	}
	states := []string{d.Info.DiskState.String()}
	for i := range r.Connections {
		if pd := r.Connections[i].PeerDevice(d.Volume); pd != nil {
			states = append(states, pd.Info.DiskState.String())
		}
	}
	fmt.Fprintln(t.out, strings.Join(states, "/"))
	return exitOK
}

// udev prints the variables that the udev rule imports.
func udev(t *tool, c *call) int {
	r, d, code := t.findDevice(c)
	if d == nil {
		return code
	}
	fmt.Fprintf(t.out, "DEVICE=drbd%d\nSYMLINK_BY_RES=drbd/by-res/%s/%d\n", d.Minor, r.Name, d.Volume)
	if d.Disk != nil {
		fmt.Fprintf(t.out, "SYMLINK_BY_DISK=drbd/by-disk/%s\n", strings.TrimPrefix(d.Disk.BackingDev, "/dev/"))
	}
	return exitOK
}

// checkResize remembers the size of the backing disk for the meta data tool, which
// looks for internal meta data there after the disk has grown offline.
func checkResize(t *tool, c *call) int {
	r, d, code := t.findDevice(c)
	if d == nil {
		return code
	}
	if d.Disk == nil {
		return t.noDisk(r, d)
	}
	if err := noteSize(folders.VarLib, int(d.Minor), d.Disk.BackingDev, md.Placement(d.Disk.MetaDevIdx)); err != nil {
		return t.refuse(exitUsage, refusal.Because("%s: remember the size of %s: %w", c.object(), d.Disk.BackingDev, err).
			Then("%s", refusal.Next(err, "Check that "+folders.VarLib+" is a folder that can be written, and repeat the command.")))
	}
	return exitOK
}

// noteSize notes the size of the backing disk at path. If internal meta data are not at the end of the disk, the
// disk has grown and they have not moved yet. The old note then stays, because only that note leads to them.
func noteSize(dir string, minor int, path string, placement md.Placement) error {
	disk, err := os.Open(path)
	if err != nil {
		return err
	}
	defer disk.Close()
	size, err := disk.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	note := lastknown.Note{Size: uint64(size), Device: path}
	if placement == md.Internal || placement == md.FlexInternal {
		f, err := mdfile.Open(mdfile.Location{Device: disk, Placement: placement, Capacity: note.Size})
		if _, ok := errors.AsType[*md.Error](err); ok {
			return nil
		}
		if err != nil {
			return err
		}
		note.UUID = f.Super.DeviceUUID
	}
	return note.Write(dir, minor)
}
