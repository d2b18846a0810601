package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
)

// doRestoreStep does one of the steps that "init --from" and package enlarge add.
func (a *agent) doRestoreStep(s protocol.Step, q *protocol.RestoreRequest, r *protocol.RestoreReply) (err error) {
	switch s {
	case protocol.StepService:
		return a.installStoppedService(q)
	case protocol.StepRestore:
		return a.restore(q, r)
	case protocol.StepEnlarge:
		r.Notes, err = a.enlarge(q)
		return err
	}
	return fmt.Errorf("the step %q is unknown", s)
}

// installStoppedService writes only the service file. systemd gets its files when the service is resumed, so no unit
// that runs here is touched.
func (a *agent) installStoppedService(q *protocol.RestoreRequest) error {
	name := a.job.Resource
	if !a.survey.Systemd {
		return errors.New("this node does not run systemd. Use a cluster manager instead")
	}
	for _, other := range servicefile.Resources() {
		if theirs, _ := servicefile.Read(other); other != name && theirs != nil && theirs.SharesAPart(q.Service) {
			return fmt.Errorf("a part of it belongs to the service of %s. Choose other folders, addresses and units", other)
		}
	}
	if err := q.Service.Check(); err != nil || q.DryRun || servicefile.Exists(name) {
		return err
	}
	return servicefile.Write(name, q.Service.InMode(servicefile.Stopped))
}

func (a *agent) restore(q *protocol.RestoreRequest, r *protocol.RestoreReply) (err error) {
	ctx := context.Background()
	if a.restored == nil {
		if a.restored, err = restore.FindResource(a.job.Resource, os.Stderr); err != nil {
			return err
		}
	}
	switch {
	case q.Remember != nil:
		err = a.restored.Remember(ctx, *q.Remember)
	case q.Open != nil:
		a.targets, err = a.restored.Open(ctx, q.Open)
	case q.MarksSetupDue:
		err = errors.Join(atomicfile.Publish(statefile.BackupDue.Path(folders.VarLib, a.job.Resource), nil),
			atomicfile.Publish(statefile.MessagesDue.Path(folders.VarLib, a.job.Resource), nil))
	case q.Write != nil:
		err = a.write(q.Write)
	default:
		var now *control.Resource
		if now, err = a.running(); err == nil {
			r.IsPrimary = now.Info.Role == genl.RolePrimary
			r.HasGoodDisks = !slices.ContainsFunc(now.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.UpToDate })
		}
	}
	r.Last = a.restored.Last()
	return err
}

func (a *agent) write(q *protocol.WriteRequest) (err error) {
	if q.Target < 0 || q.Target >= len(a.targets) {
		return errors.New("the volume has not been opened. Install the same release of urbd on all nodes")
	}
	t := a.targets[q.Target]
	for _, p := range q.Pieces {
		if p.Zeroes > 0 {
			err = t.Zero(p.Offset, p.Zeroes)
		} else {
			err = t.Write(p.Data, p.Offset)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case q.Finishes:
		return t.Finish()
	case q.Closes:
		return t.Close()
	}
	return nil
}
