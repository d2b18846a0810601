package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/repeater"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
)

// This file has the agent's steps for "urbdadm apply" and "urbdadm destroy". The first step is the inspection, which
// reports the node's configuration file and the resource's state. The command makes its plan from that, and then sends
// the steps that change the node.

// lockTimeout is how long a run waits for the agent of an interrupted one, which ends after its step.
const lockTimeout = 15 * time.Second

// doChange does a step of apply or destroy.
func (a *agent) doChange(s protocol.Step, q *protocol.ChangeRequest, r *protocol.ChangeReply) (err error) {
	if s == protocol.StepInspect && protocol.ResourceName().MatchString(q.Resource) {
		r.Inspection, err = a.inspect(q)
		return err
	}
	if a.survey == nil {
		return fmt.Errorf("the step %q came before the survey", s)
	}
	switch s {
	case protocol.StepState:
		r.State, err = a.state()
	case protocol.StepValidate:
		r.Definition, err = a.tryText(q.Text)
	case protocol.StepExamine:
		r.Disk, r.MetaDisk, err = a.examineNewDisk(q)
	case protocol.StepLock:
		err = a.takeLock()
	case protocol.StepEnrol:
		err = a.enrol()
	case protocol.StepClearState:
		err = statefile.Usual().Forget(a.job.Resource, nil)
	case protocol.StepAccept:
		err = a.acceptPeer(q.JoiningNodeID)
	case protocol.StepPrepare:
		err = a.prepareDisk(q)
	case protocol.StepDisconnectWitness:
		err = a.disconnectWitness()
	case protocol.StepWrite:
		if err = a.noteRemoved(q.Removed); err == nil {
			err = a.writeText(q.Text)
		}
	case protocol.StepAdjust:
		if q.NewClient != "" {
			err = a.addClient(q.NewClient)
		}
		if err == nil {
			err = a.adjust(q.SkipDisk)
		}
		if err == nil {
			err = a.forgetFormerVolumes()
		}
		if err == nil && q.WaivesRedundancy {
			err = run(a.program("urbdsetup"), "resource-options", a.job.Resource, "--quorum-minimum-redundancy=off")
		}
	case protocol.StepForget:
		err = a.forgetFormerPeers()
	case protocol.StepScrub:
		r.Scrub, err = a.beginScrub()
	case protocol.StepChecksums:
		err = a.moveChecksums()
	case protocol.StepZero:
		r.LeftToZero, err = a.zeroNewSpace(q.KeepsNewSpace)
	case protocol.StepResize:
		if q.KeepsNewSpace {
			err = run(a.self, "resize", "--keep-data", a.job.Resource)
		} else {
			err = run(a.self, "resize", a.job.Resource)
		}
	case protocol.StepDown:
		if err = errors.Join(service.RemoveHere(a.job.Resource), repeater.RemoveHere(a.job.Resource)); err == nil {
			err = a.takeDown()
		}
	case protocol.StepErase:
		if r.Notes, err = a.eraseDisks(q.Wipe); err == nil {
			r.Left, err = a.eraseBlocks(q.Wipe)
		}
	case protocol.StepRemove:
		r.Left = a.leftovers()
		if q.Leaves {
			r.Notes, err = a.removeNotifySettings()
		}
		if err == nil {
			err = a.removeResource()
		}
	default:
		err = fmt.Errorf("the step %q is unknown", s)
	}
	return err
}

func (a *agent) inspect(q *protocol.ChangeRequest) (*protocol.Inspection, error) {
	a.job, a.ports = protocol.Request{Resource: q.Resource}, nil
	s, _, err := a.surveyNode()
	if err != nil {
		return nil, err
	}
	a.survey = s
	found := &protocol.Inspection{Survey: *s, Text: []byte(s.Existing), Named: q.Volume, HasService: servicefile.Exists(a.job.Resource),
		HasBackup: farcopy.Read(a.job.Resource) != nil}
	found.Existing, found.Leftovers = "", *a.leftovers()
	home, _ := farcopy.ReadDestination(a.job.Resource) // health reports a file that cannot be read.
	found.HasSnapshotDestination = home != nil
	if s, _ := servicefile.Read(a.job.Resource); s != nil { // health reports a file that cannot be read.
		found.ServiceMode = s.Mode
	}
	if found.Definition, err = a.definition(); err != nil {
		return nil, err
	}
	if found.State, err = a.state(); err != nil {
		return nil, err
	}
	found.Keys = a.readKeys(found.Definition) // The query for the state has made the daemon rewrite lost files.
	if h := found.Definition.Host(s.Name); h != nil {
		found.Named = useKnownPaths(found.Named, h.Volumes)
	}
	found.Named = useKnownPaths(found.Named, protocol.AttachedVolumes(found.State))
	found.Sector, found.Capacity = measureAttached(found.State)
	found.Unmaps = unmapsRoom(found.State)
	return found, nil
}

// useKnownPaths replaces the disk paths of v by the paths under which known has the same devices.
func useKnownPaths(v protocol.Volume, known []protocol.Volume) protocol.Volume {
	for _, k := range known {
		if sameDevice(v.Disk, k.Disk) {
			v.Disk = k.Disk
		}
		if sameDevice(v.MetaDisk, k.MetaDisk) {
			v.MetaDisk = k.MetaDisk
		}
	}
	return v
}

func (a *agent) definition() (*protocol.Definition, error) {
	conf, err := loadConfig()
	if err != nil {
		return nil, err
	}
	return define(conf, a.job.Resource)
}

// state returns nil if the resource is not up.
func (a *agent) state() (*control.Resource, error) {
	all, err := client.Examine(a.job.Resource)
	if err == nil && len(all.Resources) == 0 { // Only an answer about all resources shows the daemon's release then.
		all, err = client.Examine("")
	}
	if errors.Is(err, netlink.ErrNoDaemon) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("%w. 'urbdadm health' there says what to do", err)
	}
	return control.FindResource(all.Resources, a.job.Resource), nil
}

// takeLock takes the lock that keeps other runs out. It also makes this process ignore the terminal's signals, so that
// it ends only between two steps, when its input is closed.
func (a *agent) takeLock() (err error) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGINT, syscall.SIGHUP)
	if a.lock, err = os.OpenFile(statefile.ChangeLock.Path(folders.Run, a.job.Resource), os.O_RDONLY|os.O_CREATE, 0o600); err != nil {
		return err
	}
	for deadline := time.Now().Add(lockTimeout); ; time.Sleep(50 * time.Millisecond) {
		if err := filelock.Try(a.lock); !errors.Is(err, filelock.ErrHeld) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("another 'urbdadm apply' or 'urbdadm destroy' is at work on %s. Wait for its end", a.job.Resource)
		}
	}
}

func (a *agent) unit() string { return "urbd@" + a.job.Resource + ".service" }

// unitState returns false twice on a machine without systemd.
func (a *agent) unitState() (isEnabled, isActive bool) {
	unit, _ := systemd.Properties(context.Background(), a.unit())
	return systemd.IsEnabled(unit["UnitFileState"]), unit["ActiveState"] == "active" || unit["ActiveState"] == "reloading"
}

// enrol enables the units of a joining node. It comes before the node gets its file, because a later run assumes that a
// node with a file is set up.
func (a *agent) enrol() error {
	if !a.survey.Systemd {
		return nil
	}
	return systemd.Enable(context.Background(), "urbd.service", a.unit())
}

// adjust brings the resource up as its file says. It does not enable a disabled unit, because a cluster manager may
// start the resource.
func (a *agent) adjust(skipDisk bool) error {
	running, err := daemonResources(a.job.Resource)
	switch isEnabled, _ := a.unitState(); {
	case len(running) == 0 && !skipDisk && isEnabled:
		return a.bringUp()
	case err != nil && a.survey.Systemd:
		err = systemd.Start(context.Background(), "urbd.service")
	case err != nil:
		err = a.startDaemon()
	}
	if err != nil {
		return err
	}
	if skipDisk {
		return run(a.self, "adjust", "--skip-disk", a.job.Resource)
	}
	return run(a.self, "adjust", a.job.Resource)
}

// program returns the path of a program that lies beside urbdadm.
func (a *agent) program(name string) string { return filepath.Join(filepath.Dir(a.self), name) }

// takeDown takes the resource down. It asks the daemon before it stops the unit, because systemd counts a unit as
// stopped even if its command has failed.
func (a *agent) takeDown() error {
	r, err := a.state()
	if err == nil && r != nil {
		err = run(a.self, "down", a.job.Resource)
	}
	if isEnabled, isActive := a.unitState(); err != nil || !isEnabled && !isActive {
		return err
	}
	if err := systemd.Disable(context.Background(), a.unit()); err != nil {
		return err
	}
	return systemd.Stop(context.Background(), a.unit())
}

// beginScrub returns the ID of a scrub that begins at the start, or of one that is under way.
func (a *agent) beginScrub() (id uint64, err error) {
	r, err := a.running()
	if err != nil {
		return 0, err
	}
	daemon, err := netlink.Dial()
	if err != nil {
		return 0, err
	}
	defer daemon.Close()
	m := genl.NewMessage(genl.CmdScrub, genl.NoMinor, 0)
	m.PutContext(genl.Named(r.Name))
	m.Put(&genl.ScrubParms{Anew: !r.Scrubs().Latest.IsActive(), Options: "{}"})
	reply, err := daemon.Do(m)
	if err != nil {
		return 0, err
	}
	var said genl.CfgReply
	if err := client.Get(reply, &said, &r.Facts); err != nil {
		return 0, err
	}
	if s := r.Scrubs().Latest; s != nil && reply.Code().OK() {
		return s.ID, nil
	}
	return 0, fmt.Errorf("the copies cannot be compared: %s. Run 'urbdadm health' to see what the disks need", strings.Join(said.InfoText, " "))
}
