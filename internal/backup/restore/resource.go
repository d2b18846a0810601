package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/view"
)

// This file restores to a running resource, through the block devices or NBD sockets of its Primary, so the writes are
// replicated like any others. The "record" here is the one of package unfinished. It says which volumes are half
// restored, keeps applications away from them, and has to be stored by all nodes with disks before the first write. A
// node's "folder" is /var/lib/urbd, where it stores that record.

// ErrNotUp says that the daemon does not have a resource.
var ErrNotUp = errors.New("is not up on this node")

// A Resource is a Target of which this node is Primary. The daemons of all its nodes record the restore.
type Resource struct {
	name   string
	stderr io.Writer
	now    *control.Resource
	last   control.Restore

	written   uint64 // What sectorsWritten returned during Open.
	hasFailed bool   // The last record was a beginning that not all nodes have stored.
}

// FindResource asks the daemon for a resource.
func FindResource(name string, stderr io.Writer) (*Resource, error) {
	r := &Resource{name: name, stderr: stderr}
	if err := r.refresh(); err != nil {
		return nil, err
	}
	r.last = r.now.Restore().Restore
	return r, nil
}

func (r *Resource) refresh() error {
	running, err := client.ExamineNamed(r.name)
	r.now = control.FindResource(running, r.name)
	if err == nil && r.now == nil {
		return fmt.Errorf("%s %w", r.name, ErrNotUp)
	}
	return err
}

// Last implements Target.
func (r *Resource) Last() control.Restore { return r.last }

// IsInPlace implements Target.
func (r *Resource) IsInPlace() bool { return true }

// CheckIdle refuses a resource whose restore cannot be given up here and now.
func (r *Resource) CheckIdle() error {
	for _, d := range r.now.Devices {
		if slices.Contains(r.last.Volumes, int(d.Volume)) && d.Info.IsOpen {
			return fmt.Errorf("volume %d of %s is in use, perhaps by the restore itself. 'urbdadm health %[2]s' names the user. Stop that first", d.Volume, r.name)
		}
	}
	return r.checkRole()
}

func (r *Resource) checkRole() error {
	if r.now.Info.Role != genl.RolePrimary {
		return fmt.Errorf("this node is not the Primary of %s. Run the command there, or run 'urbdadm primary %[1]s' first", r.name)
	}
	return nil
}

// CheckFree refuses a resource that cannot take these volumes now, whatever their sizes are.
func (r *Resource) CheckFree(volumes []model.Volume) error {
	if err := r.refresh(); err != nil {
		return err
	}
	if s, _ := servicefile.Read(r.name); s != nil && s.Mode == servicefile.Run && !r.last.IsUnfinished() && !isKeptAway(r.name) { // A damaged file starts nothing.
		return fmt.Errorf("%s is in use by its service. Run 'urbdadm service %[1]s stop' and 'urbdadm primary %[1]s' first", r.name)
	}
	if err := r.checkRole(); err != nil {
		return err
	}
	for _, v := range volumes {
		switch d := r.now.Device(uint32(v.Number)); {
		case d == nil:
			return fmt.Errorf("%s has no volume %d. Add it, or choose another one with --volume", r.name, v.Number)
		case d.Facts.Clients != "":
			return fmt.Errorf("volume %d of %s is in use by %s. Stop that first", v.Number, r.name, d.Facts.Clients)
		case d.Info.IsOpen:
			return fmt.Errorf("volume %d of %s is in use. Stop what has it open, or unmount it", v.Number, r.name)
		}
	}
	return nil
}

// isKeptAway reports whether a command, such as rollback, keeps the service of a resource from this node.
func isKeptAway(resource string) bool {
	move := servicefile.ReadMove(resource)
	return move != nil && !move.Here && !promoter.IsHere(resource)
}

// sharesHistoryWith reports whether the resource has a data generation in common with a backup. The disks of any other
// resource may differ from each other where nothing has been written yet, so this node's copy says nothing about
// theirs.
func (r *Resource) sharesHistoryWith(s *model.Backup) bool {
	return !slices.ContainsFunc(s.Volumes, func(v model.Volume) bool {
		d := r.now.Device(uint32(v.Number))
		return d != nil && backup.GenerationsOf(r.now, d).To(v.Generations) == view.Unrelated
	})
}

// Lacks returns the sizes of those volumes that are smaller in the resource.
func (r *Resource) Lacks(volumes []model.Volume) map[int]uint64 {
	needs := map[int]uint64{}
	for _, v := range volumes {
		if d := r.now.Device(uint32(v.Number)); d != nil && d.Stats.Size<<9 < uint64(v.Size) {
			needs[v.Number] = uint64(v.Size)
		}
	}
	return needs
}

// Open implements Target.
func (r *Resource) Open(ctx context.Context, volumes []model.Volume) (targets []VolumeTarget, err error) {
	if err := r.CheckFree(volumes); err != nil {
		return nil, err
	}
	r.written = r.sectorsWritten()
	if r.last.IsUnfinished() {
		if err := r.ask(&genl.RestoreParms{Admits: true}); err != nil {
			return nil, err
		}
		defer func() { _ = r.ask(&genl.RestoreParms{}) }() // The admission also lapses by itself.
	}
	for _, v := range volumes {
		var t VolumeTarget
		if d := r.now.Device(uint32(v.Number)); d.Stats.Socket != "" {
			t, err = openSocket(ctx, d.Stats.Socket, v.Size)
		} else {
			t, err = openDisk(fmt.Sprintf("/dev/drbd%d", d.Minor), v.Size)
		}
		if err != nil {
			closeAll(targets)
			return nil, err
		}
		targets = append(targets, t)
	}
	return targets, nil
}

// sectorsWritten counts the writes of applications, also on a node without a disk, and those of a resync.
func (r *Resource) sectorsWritten() (sum uint64) {
	for _, d := range r.now.Devices {
		sum += d.Stats.Write
	}
	return sum
}

// hasOtherClients reports whether the socket of a volume has more clients than the restore.
func hasOtherClients(d control.Device) bool { return strings.Contains(d.Facts.Clients, "), ") }

// checkUnused returns an error if the resource may have been written since Open, so that the named backup may lack
// those writes. Only the record of the restore keeps further clients away, so this is called after Remember.
func (r *Resource) checkUnused(state string) error {
	if err := r.refresh(); err != nil {
		return err
	}
	isShared := slices.ContainsFunc(r.now.Devices, func(d control.Device) bool { return r.last.Has(int(d.Volume)) && hasOtherClients(d) })
	if isShared || r.sectorsWritten() != r.written {
		return fmt.Errorf("%s has been in use meanwhile, so %s may lack writes. Stop what opens its volumes, or wait for the end of its resync, and repeat the command", r.name, state)
	}
	return nil
}

// How long Remember waits for the daemons.
const (
	answerTimeout = time.Minute
	// folderTimeout leaves a peer the time to tell that its folder works again. It looks at that once a second.
	folderTimeout = 3 * time.Second
)

const (
	repairFolder = "Make /var/lib/urbd writable, with room to spare"
	repairPeer   = repairFolder + ", or take that node down"
)

// checkFolders refuses a restore whose record a node with a disk is known to be unable to store. Remember would find that
// too, but a rollback has stopped the service and taken a snapshot by then.
func (r *Resource) checkFolders(ctx context.Context) error {
	hasDisk := func(d control.Device) bool { return d.Info.DiskState != genl.Diskless }
	cannotStore := func(c control.Connection) bool {
		return c.Facts.CannotStoreVote && slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Info.DiskState != genl.Diskless })
	}
	for began := time.Now(); ; {
		if err := r.refresh(); err != nil {
			return err
		}
		peer := slices.IndexFunc(r.now.Connections, cannotStore)
		switch {
		case r.now.Facts.VotesUnwritable != "" && slices.ContainsFunc(r.now.Devices, hasDisk):
			return fmt.Errorf("this node could not store its record of the restore: %s. %s", r.now.Facts.VotesUnwritable, repairFolder)
		case peer < 0:
			return nil
		case time.Since(began) > folderTimeout:
			return fmt.Errorf("%s could not store its record of the restore. %s", r.now.Connections[peer].Net.Name, repairPeer)
		}
		if err := pause.For(ctx, folderTimeout/10); err != nil {
			return err
		}
	}
}

// Remember implements Target. It returns when this node and its connected peers have stored the record.
func (r *Resource) Remember(ctx context.Context, next control.Restore) error {
	if err := r.refresh(); err != nil {
		return err
	}
	for _, d := range r.now.Devices { // A socket takes further clients, and the check of the backup has taken its time.
		if isNew := next.Has(int(d.Volume)) && !r.last.Has(int(d.Volume)); isNew && hasOtherClients(d) {
			return fmt.Errorf("volume %d of %s has come into use by one of these: %s. Stop that first", d.Volume, r.name, d.Facts.Clients)
		}
	}
	next.Version = r.last.Version
	text, err := jsonform.Marshal(next)
	if err == nil {
		err = r.ask(&genl.RestoreParms{Record: string(text)})
	}
	if err != nil {
		return err
	}
	isWithdrawal := r.hasFailed && !next.IsUnfinished()
	r.hasFailed = false
	if isWithdrawal { // Nothing has been overwritten, and to wait for the node that has failed would tell nothing new.
		err = r.refresh()
		if err == nil {
			r.last = r.now.Restore().Restore
		}
		return err
	}
	fault, err := r.awaitStored(ctx)
	switch silent := r.now.Restore().Silent; {
	case err != nil:
		return err
	case fault != nil && next.IsUnfinished():
		r.hasFailed = true
		return fault
	case fault != nil: // A node that has missed the end is on the safe side, and stores it as soon as it can.
		r.warn("After a reboot a node may still count the restore as unfinished, because %v.", fault)
	case next.IsUnfinished() && len(silent) > 0:
		r.warn("Kernel DRBD would not remember an unfinished restore. Let no backup run meanwhile on: %s.", strings.Join(silent, ", "))
	}
	return nil
}

// awaitStored returns when each node has stored the record or has failed to. fault tells of the first that has failed.
func (r *Resource) awaitStored(ctx context.Context) (fault, err error) {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if err := r.refresh(); err != nil {
			return nil, err
		}
		f := r.now.Restore()
		r.last = f.Restore
		isPending := !f.IsStored && f.StoreError == "" || slices.ContainsFunc(f.Awaited, func(peer string) bool { return f.PeerErrors[peer] == "" })
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case !isPending || time.Since(began) > answerTimeout:
			return whyNotStored(f), nil
		}
	}
}

// whyNotStored returns nil if this node and its peers have stored the record.
func whyNotStored(f control.RestoreFacts) error {
	switch {
	case f.StoreError != "":
		return fmt.Errorf("this node cannot store its record of the restore: %s. %s", f.StoreError, repairFolder)
	case !f.IsStored:
		return fmt.Errorf("this node has not stored its record of the restore within %v. Check the file system of /var/lib/urbd", answerTimeout)
	case len(f.Awaited) == 0:
		return nil
	case f.PeerErrors[f.Awaited[0]] != "":
		return fmt.Errorf("%s cannot store its record of the restore: %s. %s", f.Awaited[0], f.PeerErrors[f.Awaited[0]], repairPeer)
	}
	return fmt.Errorf("%s has not stored its record of the restore within %v. Check it with 'urbdadm health', or disconnect it", f.Awaited[0], answerTimeout)
}

func (r *Resource) warn(format string, args ...any) {
	terminal.Labelled(r.stderr, "warning", fmt.Sprintf(format, args...))
}

func (r *Resource) ask(p *genl.RestoreParms) error {
	daemon, err := netlink.Dial()
	if err != nil {
		return err
	}
	defer daemon.Close()
	m := genl.NewMessage(genl.CmdRestore, genl.NoMinor, 0)
	m.PutContext(genl.Named(r.name))
	m.Put(p)
	reply, err := daemon.Do(m)
	if refused, is := errors.AsType[*netlink.Error](err); is && refused.Errno == unix.EPERM {
		return errors.New("only root may restore a resource. Repeat the command with sudo")
	} else if err != nil || reply.Code().OK() {
		return err
	}
	var said genl.CfgReply
	if _, err := reply.Get(&said); err != nil || len(said.InfoText) == 0 {
		return fmt.Errorf("the daemon has refused the record of the restore (%v). Check %s with 'urbdadm health'", reply.Code(), r.name)
	}
	return errors.New(strings.Join(said.InfoText, " "))
}
