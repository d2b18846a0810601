package provision

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/repeater"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/ondisk/knownpeers"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/servicefile"
)

const (

	// lockLimit is how long a run waits for the agent of an interrupted one, which ends after its step.
	lockLimit = 15 * time.Second
)

// doChange does a step of apply or destroy.
func (a *agent) doChange(s step, q *changeRequest, r *changeReply) (err error) {
	if s == stepInspect && resourceName().MatchString(q.Resource) {
		r.Inspection, err = a.inspect(q)
		return err
	}
	if a.survey == nil {
		return fmt.Errorf("the step %q came before the survey", s)
	}
	switch s {
	case stepState:
		r.State, err = a.state()
	case stepTry:
		r.Definition, err = a.tryText(q.Text)
	case stepExamine:
		r.Disk, r.MetaDisk, err = a.examineNewDisk(q)
	case stepLock:
		err = a.takeLock()
	case stepEnrol:
		err = a.enrol()
	case stepUnvote:
		err = kept.Usual().Forget(a.job.Resource, nil)
	case stepAccept:
		err = a.acceptPeer(q.Newcomer)
	case stepPrepare:
		err = a.prepareDisk(q)
	case stepPart:
		err = a.partFromWitness()
	case stepWrite:
		if err = a.noteRemoved(q.Removed); err == nil {
			err = a.writeText(q.Text)
		}
	case stepAdjust:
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
	case stepForget:
		err = a.forgetFormerPeers()
	case stepScrub:
		r.Scrub, err = a.beginScrub()
	case stepSums:
		err = a.prepareSums()
	case stepZero:
		r.LeftToZero, err = a.zeroRoom(q.KeepsRoom)
	case stepResize:
		if q.KeepsRoom {
			err = run(a.self, "resize", "--keep-data", a.job.Resource)
		} else {
			err = run(a.self, "resize", a.job.Resource)
		}
	case stepDown:
		if err = errors.Join(service.RemoveHere(a.job.Resource), repeater.RemoveHere(a.job.Resource)); err == nil {
			err = a.takeDown()
		}
	case stepErase:
		if r.Notes, err = a.eraseDisks(q.Wipe); err == nil {
			r.Left, err = a.eraseBlocks(q.Wipe)
		}
	case stepRemove:
		r.Left = a.leftovers()
		if q.Leaves {
			r.Notes, err = a.endMessages()
		}
		if err == nil {
			err = a.removeResource()
		}
	default:
		err = fmt.Errorf("the step %q is unknown", s)
	}
	return err
}

func (a *agent) inspect(q *changeRequest) (*inspection, error) {
	a.job, a.ports = request{Resource: q.Resource}, nil
	s, _, err := a.surveyNode()
	if err != nil {
		return nil, err
	}
	a.survey = s
	found := &inspection{survey: *s, Text: []byte(s.Existing), Named: q.Volume, HasService: servicefile.Exists(a.job.Resource),
		HasBackup: farcopy.Look(a.job.Resource) != nil}
	found.Existing, found.Kept = "", *a.leftovers()
	home, _ := farcopy.ReadHome(a.job.Resource) // The health of the node tells of a file that cannot be read.
	found.HasHome = home != nil
	if s, _ := servicefile.Read(a.job.Resource); s != nil { // The health of the node tells of a file that cannot be read.
		found.ServiceMode = s.Mode
	}
	if found.Definition, err = a.definition(); err != nil {
		return nil, err
	}
	if found.State, err = a.state(); err != nil {
		return nil, err
	}
	found.Keys = a.readKeys(found.Definition) // The question for the state has had the daemon write lost files back.
	if h := found.Definition.host(s.Name); h != nil {
		found.Named = respell(found.Named, h.Volumes)
	}
	found.Named = respell(found.Named, attachedVolumes(found.State))
	found.Sector, found.Room = measureAttached(found.State)
	found.Unmaps = unmapsRoom(found.State)
	return found, nil
}

// respell gives the disks of v the names that the same devices have among known.
func respell(v volume, known []volume) volume {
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

func (a *agent) definition() (*definition, error) {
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

// takeLock also has this process outlive the terminal's signals, so that it ends between two steps, with its input.
func (a *agent) takeLock() (err error) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGINT, syscall.SIGHUP)
	if a.lock, err = os.OpenFile(kept.ChangeLock.Path(folders.Run, a.job.Resource), os.O_RDONLY|os.O_CREATE, 0o600); err != nil {
		return err
	}
	for deadline := time.Now().Add(lockLimit); ; time.Sleep(50 * time.Millisecond) {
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

// enrol comes before the node gets its file, because a later run takes a node with a file for one that is set up.
func (a *agent) enrol() error {
	if !a.survey.Systemd {
		return nil
	}
	return systemd.Enable(context.Background(), "urbd.service", a.unit())
}

// addClient makes a peer without a disk known to a daemon that has no record. A new peer counts as a lost disk until a second
// command has made it a client. So it begins with an option that keeps it out of the count, and that adjust takes back.
func (a *agent) addClient(name string) error {
	r, err := a.state()
	if err != nil || r == nil || slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Stats.Promise == recordPromise }) ||
		slices.ContainsFunc(r.Connections, func(k control.Connection) bool { return sameName(k.Net.Name, name) }) {
		return err
	}
	peer := a.job.Resource + ":" + name
	if err := run(a.self, "new-peer", peer, "--allow-remote-read=no"); err != nil {
		return err
	}
	return run(a.self, "peer-device-options", peer)
}

// adjust enables no unit that is not enabled, because a cluster manager may be the one who starts the resource.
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

// forgetFormerPeers does what adjust leaves to the administrator where there is no record, or where it was too early.
func (a *agent) forgetFormerPeers() error {
	d, err := a.definition()
	if err != nil || d == nil {
		return err
	}
	for deadline := time.Now().Add(connectLimit); ; time.Sleep(100 * time.Millisecond) {
		r, err := a.state()
		if err != nil || r == nil {
			return err
		}
		ids, isSafe := formerPeers(r, d)
		if isSafe {
			return a.forget(ids)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the nodes that have left cannot be forgotten without ending the record. 'urbdadm health %s' there says more", r.Name)
		}
	}
}

// formerPeers returns the node ids that the meta data know and d lacks, and whether every record outlasts their end.
func formerPeers(r *control.Resource, d *definition) (ids []int, isSafe bool) {
	var former, needed uint32
	for _, dev := range r.Devices {
		former |= dev.Facts.FormerPeers
		if dev.Stats.Promise == recordPromise && !dev.Facts.FormerPeersDispensable {
			needed |= dev.Facts.FormerPeers
		}
	}
	for _, h := range d.Hosts {
		former &^= 1 << h.ID
	}
	for id := range 32 {
		if former&(1<<id) != 0 {
			ids = append(ids, id)
		}
	}
	return ids, former&needed == 0
}

func (a *agent) forget(ids []int) error {
	for _, id := range ids {
		if err := run(a.program("urbdsetup"), "forget-peer", a.job.Resource, strconv.Itoa(id), "--keep-record"); err != nil {
			return err
		}
	}
	return nil
}

// acceptPeer leaves the keys to the daemon while the resource is up.
func (a *agent) acceptPeer(nodeID uint32) error {
	switch r, err := a.state(); {
	case err != nil:
		return err
	case r == nil:
		book, _ := knownpeers.Open(kept.NewHome(kept.Usual(), a.job.Resource)) // A file that cannot be read counts as a key of every peer.
		if book.NodeIDs()&(1<<nodeID) != 0 {
			book.Forget(1 << nodeID)
			return book.Store()
		}
	case r.Facts.KnownPeers&(1<<nodeID) != 0:
		return run(a.program("urbdsetup"), "forget-peer", a.job.Resource, strconv.Itoa(int(nodeID)), "--only-key")
	}
	return nil
}

// program returns the path of a program that lies beside urbdadm.
func (a *agent) program(name string) string { return filepath.Join(filepath.Dir(a.self), name) }

// takeDown has the daemon refuse first, because systemd counts a unit as stopped even if its command has failed.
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
