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
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/view"
)

// ErrNotUp says that the daemon does not have a resource.
var ErrNotUp = errors.New("is not up on this node")

// A Resource is a Destination of which this node is Primary. The daemons of all its nodes remember the restore.
type Resource struct {
	name   string
	stderr io.Writer
	now    *control.Resource
	last   control.Restore

	written uint64 // It is what sectorsWritten returned before Open.
}

// FindResource asks the daemon for a resource.
func FindResource(name string, stderr io.Writer) (*Resource, error) {
	r := &Resource{name: name, stderr: stderr}
	if err := r.look(); err != nil {
		return nil, err
	}
	r.last = r.now.Restore().Restore
	return r, nil
}

func (r *Resource) look() error {
	running, err := client.ExamineNamed(r.name)
	if r.now = control.FindResource(running, r.name); err == nil && r.now == nil {
		return fmt.Errorf("%s %w", r.name, ErrNotUp)
	}
	return err
}

// Last implements Destination.
func (r *Resource) Last() control.Restore { return r.last }

// IsInPlace implements Destination.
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
func (r *Resource) CheckFree(volumes []folder.Volume) error {
	if err := r.look(); err != nil {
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

// isKinOf reports whether the resource shares its past with a state. The disks of any other resource may differ from each other
// where nothing has been written yet, so this node's copy says nothing of theirs.
func (r *Resource) isKinOf(s *folder.State) bool {
	return !slices.ContainsFunc(s.Volumes, func(v folder.Volume) bool {
		d := r.now.Device(uint32(v.Number))
		return d != nil && backup.LineageOf(r.now, d).To(v.Lineage) == view.Unrelated
	})
}

// Lacks returns the sizes of those volumes that are smaller in the resource.
func (r *Resource) Lacks(volumes []folder.Volume) map[int]uint64 {
	needs := map[int]uint64{}
	for _, v := range volumes {
		if d := r.now.Device(uint32(v.Number)); d != nil && d.Stats.Size<<9 < uint64(v.Size) {
			needs[v.Number] = uint64(v.Size)
		}
	}
	return needs
}

// Open implements Destination.
func (r *Resource) Open(ctx context.Context, volumes []folder.Volume) (targets []Target, err error) {
	if err := r.CheckFree(volumes); err != nil {
		return nil, err
	}
	if r.written = r.sectorsWritten(); r.last.IsUnfinished() {
		if err := r.ask(&genl.RestoreParms{Admits: true}); err != nil {
			return nil, err
		}
		defer func() { _ = r.ask(&genl.RestoreParms{}) }() // The admission also lapses by itself.
	}
	for _, v := range volumes {
		var t Target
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

// checkUnused refuses a resource that may have writes which a state lacks that was taken after Open. Only the record of the
// restore keeps further clients away, so this is called after Remember.
func (r *Resource) checkUnused(state string) error {
	if err := r.look(); err != nil {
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
	answerPatience = time.Minute
	// greetingPatience is for a peer that has not spoken of restores. One that knows them does that as soon as it connects.
	greetingPatience = 3 * time.Second
)

// Remember implements Destination. It returns when this node and its connected peers have stored the record.
func (r *Resource) Remember(ctx context.Context, next control.Restore) error {
	if err := r.look(); err != nil {
		return err
	}
	isBeginning := next.IsUnfinished()
	for _, d := range r.now.Devices { // A socket takes further clients, and the check of the state has taken its time.
		if isNew := next.Has(int(d.Volume)) && !r.last.Has(int(d.Volume)); isNew && hasOtherClients(d) {
			return fmt.Errorf("volume %d of %s has come into use by one of these: %s. Stop that first", d.Volume, r.name, d.Facts.Clients)
		}
	}
	next.Turn = r.last.Turn
	text, err := jsonform.Marshal(next)
	if err == nil {
		err = r.ask(&genl.RestoreParms{Record: string(text)})
	}
	if err != nil {
		return err
	}
	return r.awaitStored(ctx, isBeginning)
}

// awaitStored fails only for a beginning. A node that has missed the end is on the safe side, and hears of it later.
func (r *Resource) awaitStored(ctx context.Context, isBeginning bool) error {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if err := r.look(); err != nil {
			return err
		}
		f, waited := r.now.Restore(), time.Since(began)
		r.last = f.Restore
		var trouble error
		switch isLate := waited > answerPatience; {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case f.StoreError != "":
			trouble = fmt.Errorf("the daemon cannot store its record of the restore: %s. Mend that file system", f.StoreError)
		case isLate && !f.IsStored:
			trouble = fmt.Errorf("the daemon has not stored its record of the restore within %v. Check the file system of /var/lib/urbd", answerPatience)
		case isLate && len(f.Awaited) > 0:
			trouble = fmt.Errorf("%s has not stored its record of the restore within %v. Check it with 'urbdadm health', or disconnect it", f.Awaited[0], answerPatience)
		case !f.IsStored || len(f.Awaited) > 0 || isBeginning && len(f.Silent) > 0 && waited < greetingPatience:
			continue
		case isBeginning && len(f.Silent) > 0:
			r.warn("Kernel DRBD would not remember an unfinished restore. Let no backup run meanwhile on: %s.", strings.Join(f.Silent, ", "))
		}
		if trouble != nil && !isBeginning {
			r.warn("The restore is over, but %v.", trouble)
			return nil
		}
		return trouble
	}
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
