package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/replication/disk"
)

// This file dispatches the requests that an agent gets, and has the steps of "urbdadm init": creating meta data,
// bringing the resource up, and promoting the first node. An agent is the short-lived process that the command starts
// on each node. Its first request is the survey, which collects facts about the node, and later steps check that those
// facts still hold.

// startTimeout is how long a daemon may take to answer after its start.
const startTimeout = time.Minute

// agent does the steps of one run on one node.
type agent struct {
	self        string           // the path of urbdadm
	confinement *Confinement     // It limits a program, such as the CSI controller, to one resource. It is nil for an administrator.
	job         protocol.Request // The request of the survey.
	survey      *protocol.Survey
	ports       []int // of the other resources in the configuration

	claimed nodeDisks // These two are for StepMeta.
	blanker *disk.Blanker

	lock *os.File // It keeps a second apply or destroy out until this process ends.

	restored *restore.Resource // These two are for StepRestore.
	targets  []restore.VolumeTarget
}

// Handler returns the agent's handler for the requests of this package. With a nil Confinement, the caller may work on
// any resource.
func Handler(only *Confinement) remote.Handler { return remote.Handle((&agent{confinement: only}).do) }

func (a *agent) do(_ release.Level, q *protocol.Request, r *protocol.Reply) (err error) {
	if a.self == "" {
		if a.self, err = os.Executable(); err != nil {
			return err
		}
	}
	if err := a.confinement.check(q); err != nil {
		return err
	}
	switch {
	case q.Change != nil:
		r.Change = &protocol.ChangeReply{}
		err = a.doChange(q.Step, q.Change, r.Change)
	case q.Step == protocol.StepSurvey && protocol.ResourceName().MatchString(q.Resource):
		a.job = *q
		a.survey, err = a.takeSurvey()
		r.Survey = a.survey
	case a.survey == nil:
		return fmt.Errorf("the step %q came before the survey", q.Step)
	case q.Step == protocol.StepAddress:
		r.Address, err = addressToward(q.Toward)
	case q.Step == protocol.StepPorts:
		r.Ports = a.takenPorts(q.Port)
	case q.Step == protocol.StepConfigure:
		// Nothing is written if the resource is configured already, and the main file includes its file.
		if a.survey.Existing == "" || a.survey.Include != "" {
			err = a.writeConfig([]byte(q.Config))
		}
	case q.Restore != nil:
		r.Restore = &protocol.RestoreReply{}
		err = a.doRestoreStep(q.Step, q.Restore, r.Restore)
	case q.Step == protocol.StepPrimary:
		err = a.retryOnResource("primary")
	case q.Step == protocol.StepMeta:
		r.Left, err = a.makeMeta(q)
	case q.Step == protocol.StepStart:
		if _, err = a.makeMeta(q); err == nil {
			err = a.bringUp()
		}
	case q.Step == protocol.StepConnect:
		err = a.awaitPeers()
	case q.Step == protocol.StepPromote:
		r.Socket, err = a.promote(q.Zeroes)
	default:
		return fmt.Errorf("the step %q is unknown", q.Step)
	}
	return err
}

// makeMeta writes the meta data, unless an earlier run or step has, which it recognises by their device UUID (Stamp).
// If the disk is to be zeroed first, it returns early with the bytes that are left, and keeps the disks claimed for the
// next step.
func (a *agent) makeMeta(q *protocol.Request) (left uint64, err error) {
	s := a.survey
	if s.Disk == nil || s.MetaDevice().Stamp == q.Stamp {
		return 0, nil
	}
	if a.claimed.data == nil {
		if a.claimed, err = a.claimAsPlanned(); err != nil {
			return 0, err
		}
	}
	if q.Zeroes {
		if left, err = a.zeroChunk(); err != nil || left > 0 {
			return left, err
		}
	}
	defer a.claimed.close()
	dev, shape := a.claimed.metaDevice(a.job.Slots)
	// q.Spare is the part of the disk beyond the volume, which the daemon zeroes before the volume may grow there. That
	// is needless on disks that the caller, as the CSI driver does, has created full of zeroes.
	if a.getsZeroedDisks() {
		q.Spare = protocol.SpareRoom{}
	}
	// The bitmap is made as coarse as it takes to leave q.Need bytes for the volume.
	if err := createMeta(dev, protocol.FitShape(shape, q.Need), q.Stamp, q.Checksums, q.Spare); err != nil {
		return 0, fmt.Errorf("making meta data on %s: %w", dev.Name(), err)
	}
	s.MetaDevice().Stamp = q.Stamp
	return 0, nil
}

// claimAsPlanned opens the disks for writing. They have to be as the plan has shown them.
func (a *agent) claimAsPlanned() (nodeDisks, error) {
	s := a.survey
	disks, err := a.openDisks(os.O_RDWR)
	if err != nil {
		return nodeDisks{}, err
	}
	data, meta, err := a.examineDisks(disks, s.Existing != "")
	if err == nil && (*data != *s.Disk || meta != nil && *meta != *s.MetaDisk) {
		err = errors.New("a disk has changed or come into use since the plan was made, and was left as it is. Check it with 'lsblk'")
	}
	if err != nil {
		disks.close()
		return nodeDisks{}, err
	}
	return disks, nil
}

func (a *agent) bringUp() error {
	var err error
	if a.survey.Systemd {
		if err = enableAndStart("urbd.service", a.unit()); err != nil {
			return fmt.Errorf("%w\n'journalctl -u urbd -u %s' there says why", err, a.unit())
		}
		// An administrator may have masked the timer. Whatever the cause, health reports an overdue scrub.
		_ = enableAndStart("urbd-scrub.timer")
	} else if _, down := daemonResources(a.job.Resource); down != nil {
		err = a.startDaemon()
	}
	if err != nil {
		return err
	}
	return run(a.self, "adjust", a.job.Resource)
}

func enableAndStart(units ...string) error {
	if err := systemd.Enable(context.Background(), units...); err != nil {
		return err
	}
	return systemd.Start(context.Background(), units...)
}

// startDaemon starts the urbd that lies beside urbdadm, in a session of its own.
func (a *agent) startDaemon() error {
	if a.confinement != nil { // A daemon started here would run in the caller's container, and end with it.
		return errors.New("urbd does not run on this node. Run it there first")
	}
	log, err := os.OpenFile(protocol.DaemonLog, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		return err
	}
	defer log.Close()
	daemon := exec.Command(filepath.Join(filepath.Dir(a.self), "urbd"))
	daemon.Dir, daemon.Stdout, daemon.Stderr = "/", log, log
	daemon.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := daemon.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- daemon.Wait() }()
	for deadline := time.After(startTimeout); ; {
		select {
		case err := <-ended:
			return fmt.Errorf("urbd has ended (%v). Check its log %s, and run 'urbdadm doctor'", err, protocol.DaemonLog)
		case <-deadline:
			return fmt.Errorf("urbd does not answer after %v. Check its log %s, and run 'urbdadm doctor'", startTimeout, protocol.DaemonLog)
		case <-time.After(50 * time.Millisecond):
		}
		if _, err := daemonResources(a.job.Resource); err == nil {
			return nil
		}
	}
}

// run runs a program. Its error has all lines of the output, because an administrator reads it.
func run(name string, args ...string) error {
	if f, hasFailed := errors.AsType[*program.Failure](program.Run(context.Background(), name, args...)); hasFailed {
		return fmt.Errorf("'%s' failed (%w):\n%s", f.Line, f.Err, strings.TrimSpace(f.Output))
	}
	return nil
}

// daemonResources asks the daemon for one resource, or for all if name is empty.
func daemonResources(name string) ([]control.Resource, error) {
	daemon, err := netlink.Dial()
	if err != nil {
		return nil, err
	}
	defer daemon.Close()
	all, err := client.Load(daemon, name)
	if err != nil {
		return nil, err
	}
	return all.Resources, nil
}

func (a *agent) running() (*control.Resource, error) {
	found, err := daemonResources(a.job.Resource)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || len(found[0].Devices) == 0 {
		return nil, fmt.Errorf("%s is not up any more. See why with 'journalctl -u urbd' there", a.job.Resource)
	}
	return &found[0], nil
}

// awaitPeers returns when all peers are connected and have reported their disks.
func (a *agent) awaitPeers() error {
	for deadline := time.Now().Add(protocol.ConnectTimeout); ; time.Sleep(100 * time.Millisecond) {
		r, err := a.running()
		if err != nil {
			return err
		}
		missing := slices.IndexFunc(r.Connections, func(c control.Connection) bool {
			return len(c.PeerDevices) == 0 || c.PeerDevices[0].Info.ReplState == genl.Off
		})
		if missing < 0 {
			return nil
		}
		if c := r.Connections[missing]; time.Now().After(deadline) {
			if c.Net.Witness != "" { // A witness does not use the plan's port, and Stats.Why names its address.
				return fmt.Errorf("the witness is not connected after %v. %s\nMake the firewalls let that link through", protocol.ConnectTimeout, c.Stats.Why)
			}
			return fmt.Errorf("%s is not connected after %v. %s\nMake the firewalls let the nodes reach each other at the TCP port of the plan", c.Net.Name, protocol.ConnectTimeout, c.Stats.Why)
		}
	}
}

// promote forces this node's data to be the good copy, or declares all disks equal if they are zero. It never does so
// if a peer's disk has data. It returns the path of the volume if that is an NBD socket.
func (a *agent) promote(areAllZero bool) (socket string, err error) {
	r, err := a.running()
	if err != nil {
		return "", err
	}
	// A repeated init looks only at the first volume to see whether this step is done, so that volume is handled last.
	for _, d := range slices.Backward(r.Devices) {
		if areAllZero && d.Info.DiskState == genl.UpToDate {
			continue
		}
		if err := checkNoPeerHasData(r, d.Volume); err != nil {
			return "", err
		}
		if areAllZero {
			if err := run(a.self, "new-current-uuid", "--clear-bitmap", fmt.Sprint(a.job.Resource, "/", d.Volume)); err != nil {
				return "", err
			}
		}
	}
	if areAllZero {
		return r.Devices[0].Stats.Socket, a.retryOnResource("primary")
	}
	return r.Devices[0].Stats.Socket, run(a.self, "primary", "--force", a.job.Resource)
}

func checkNoPeerHasData(r *control.Resource, volume uint32) error {
	for _, c := range r.Connections {
		for _, p := range c.PeerDevices {
			if disk := p.Info.DiskState; p.Volume == volume && disk != genl.Inconsistent && disk != genl.Diskless {
				return fmt.Errorf("this node was not made Primary, because the disk of %s is %v. See which node has the data with 'urbdadm health'", c.Net.Name, disk)
			}
		}
	}
	return nil
}

// retryOnResource retries a command of urbdadm for the resource. The daemon refuses such commands while nodes that have
// just connected compare their disks.
func (a *agent) retryOnResource(command string) error { return a.retry(command, a.job.Resource) }

// retry runs urbdadm until it succeeds, or for as long as a connection may take.
func (a *agent) retry(args ...string) error {
	for deadline := time.Now().Add(protocol.ConnectTimeout); ; time.Sleep(protocol.PollPeriod) {
		if err := run(a.self, args...); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
