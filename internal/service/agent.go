package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file is the node's side of "urbdadm service" and "urbdadm move". The command starts an agent, a short-lived
// process, on each node, and sends it one step at a time. The agent writes files and talks to systemd. The node's
// promoter, its failover manager, reads those files and starts or stops the service.

// A step is an operation that a command asks a node's agent to perform. Each reply carries the node's state after the
// step.
type step string

const (
	stepStatus    step = "look"
	stepCheck     step = "check"   // Report why the node would refuse Service, and what installing it would do.
	stepInstall   step = "install" // Write the service file and the systemd units, and start the promoter.
	stepMode      step = "mode"    // Change only the mode of the service that the node has.
	stepRemove    step = "remove"
	stepPrefer    step = "attract" // Prefer this node for the service, for the duration of moveTTL.
	stepBan       step = "repel"   // Ban the service from this node, for the duration of moveTTL.
	stepEndMove   step = "end-move"
	stepHistory   step = "history"
	stepPrimary   step = "primary"
	stepSecondary step = "secondary"

	stepActiveUnits step = "active-units" // List the units of the service that are active.
	stepStartUnits  step = "start-units"  // Start Units, in the order of the service.
)

// moveTTL is how long the promoters obey a move after the command has last renewed it.
const moveTTL = 10 * time.Second

type request struct {
	Step     step                 `json:"Step"`
	Resource string               `json:"Resource"`
	Service  *servicefile.Service `json:"Service"`
	Planned  []PlannedVolume      `json:"Planned,omitempty"`
	Mode     servicefile.Mode     `json:"Mode"`
	Why      string               `json:"Why"` // for stepPrefer and stepBan, as in servicefile.Move
	Units    []string             `json:"Units"`
}

// nodeState is an agent's reply: the state of the service and of its resource on one node.
type nodeState struct {
	Service *servicefile.Service `json:"Service"` // nil if it has none, or one that cannot be read
	HasFile bool                 `json:"HasFile"`
	Status  *servicefile.Status  `json:"Status"` // nil if no promoter is running
	Log     string               `json:"Log"`    // Status.Log
	IsHere  bool                 `json:"IsHere"` // The service has been started here, and has not been stopped.

	Down         string   `json:"Down"` // Why the resource cannot be used on the node, or "".
	IsPrimary    bool     `json:"IsPrimary"`
	IsClient     bool     `json:"IsClient"` // The node is configured as diskless.
	HasGoodDisks bool     `json:"HasGoodDisks"`
	IsRestoring  bool     `json:"IsRestoring"` // A restore has not ended, so no promoter starts the service.
	Peers        int      `json:"Peers"`       // The number of configured peers.
	Connected    []string `json:"Connected"`   // The names of the connected peers.

	Refusals []string            `json:"Refusals"` // for stepCheck
	Plan     []string            `json:"Plan"`     // for stepCheck
	History  servicefile.History `json:"History"`  // for stepHistory
	Active   []string            `json:"Active"`   // for stepActiveUnits

	// UnitProblems names the units that cannot be confined to one node. Such a unit makes Job.Set refuse, but does not
	// stop an existing service.
	UnitProblems []string `json:"Doubts"`
	Ambiguous    []string `json:"Unsure"` // See members.Set.Ambiguous.
}

// Handler returns the agent's handler for the requests of this package. setup is the path of urbdsetup.
func Handler(setup string) remote.Handler {
	return remote.Handle(func(_ release.Level, q *request, s *nodeState) error {
		return s.do(q, setup)
	})
}

func (s *nodeState) do(q *request, setup string) (err error) {
	ctx, name := context.Background(), q.Resource
	switch {
	case CheckName(name) != nil:
		return CheckName(name)
	case q.Service != nil && q.Service.Check() != nil:
		return q.Service.Check()
	}
	switch q.Step {
	case stepStatus:
	case stepCheck:
		if len(q.Planned) > 0 {
			err = s.checkPlanned(ctx, name, q.Service, q.Planned)
		} else {
			err = s.check(ctx, name, q.Service)
		}
	case stepInstall:
		err = install(ctx, name, q.Service)
	case stepMode:
		err = setMode(ctx, name, q.Mode)
	case stepRemove:
		err = RemoveHere(name)
	case stepPrefer, stepBan:
		err = servicefile.WriteMove(name, &servicefile.Move{Here: q.Step == stepPrefer, Until: servicefile.Now() + moveTTL, Why: q.Why})
	case stepHistory:
		s.History, err = servicefile.ReadHistory(name)
	case stepActiveUnits:
		s.Active, err = promoter.ActiveUnits(ctx, name)
	case stepStartUnits:
		err = promoter.StartMembers(ctx, name, q.Units)
	case stepEndMove:
		err = servicefile.WriteMove(name, nil)
	case stepPrimary, stepSecondary:
		err = program.Run(ctx, setup, string(q.Step), name)
	default:
		return fmt.Errorf("the step %q is unknown", q.Step)
	}
	s.refresh(name)
	return err
}

func (s *nodeState) refresh(name string) {
	s.Service, s.Status, _ = servicefile.Load(name) // The promoter reports a file that cannot be read.
	s.HasFile, s.IsHere = servicefile.Exists(name), promoter.IsHere(name)
	if s.Status != nil {
		s.Log = s.Status.Log
	}
	r, err := promoter.LoadResource(name)
	if err != nil {
		s.Down = err.Error()
		return
	}
	s.IsPrimary, s.HasGoodDisks = r.Info.Role == genl.RolePrimary, promoter.HasGoodDisks(r)
	s.Peers, s.IsRestoring = len(r.Connections), r.Restore().IsUnfinished()
	s.IsClient = !promoter.IsCandidate(r, &servicefile.Service{})
	for i := range r.Connections {
		if c := &r.Connections[i]; c.Info.State == genl.Connected {
			s.Connected = append(s.Connected, c.Net.Name)
		}
	}
}

func install(ctx context.Context, name string, s *servicefile.Service) error {
	r, err := promoter.LoadResource(name)
	if err != nil {
		return err
	}
	forSystemd := s
	if !promoter.IsCandidate(r, s) && !promoter.IsHere(name) {
		forSystemd = nil // This node never runs the service, so its own units of the same names stay unfenced.
	}
	// If the node already has the same service and unit files, do not stop anything, so that it stays ready for a
	// failover. Its promoter updates the fences and stops stray units.
	had, _ := servicefile.Read(name) // A file that cannot be read is replaced.
	if forSystemd != nil && s.Mode == servicefile.Run && s.Equal(had) && promoter.HasUnitFiles(name, s) {
		if err := systemd.Enable(ctx, promoter.Unit(name)); err != nil {
			return err
		}
		return systemd.Start(ctx, promoter.Unit(name))
	}
	// The service file is written first, so that an interrupted installation can be found and removed. A promoter
	// starts nothing until the unit files match the service file, and the mode that allows a start is written only
	// after systemd has reloaded them.
	if !promoter.IsHere(name) {
		if err := servicefile.Write(name, s.InMode(servicefile.Stopped)); err != nil {
			return err
		}
	}
	members, err := promoter.Fence(ctx, name, forSystemd)
	if err != nil {
		return err
	}
	if err := systemd.Enable(ctx, promoter.Unit(name)); err != nil { // Enable also reloads systemd's unit files.
		return err
	}
	if !promoter.IsHere(name) {
		if err := promoter.StopMembers(ctx, &members); err != nil {
			return err
		}
	}
	if err := servicefile.Write(name, s); err != nil {
		return err
	}
	return systemd.Start(ctx, promoter.Unit(name))
}

// setMode changes the mode in the service file. If the service is on this node, it also makes sure that the promoter
// runs, because only a promoter can stop the service.
func setMode(ctx context.Context, name string, mode servicefile.Mode) error {
	s, err := servicefile.Read(name)
	if s == nil {
		return err
	}
	if err := servicefile.Write(name, s.InMode(mode)); err != nil || !promoter.IsHere(name) {
		return err
	}
	return systemd.Start(ctx, promoter.Unit(name))
}

// RemoveHere stops the service of a resource on this node and removes its files, if there is one.
func RemoveHere(name string) error {
	ctx := context.Background()
	if !servicefile.Exists(name) {
		return nil
	}
	if err := systemd.Stop(ctx, promoter.Unit(name)); err != nil {
		return err
	}
	if promoter.IsHere(name) {
		return fmt.Errorf("the service has not stopped: 'journalctl -u %s' there says why", promoter.Unit(name))
	}
	if _, err := promoter.Fence(ctx, name, nil); err != nil {
		return err
	}
	if err := systemd.Disable(ctx, promoter.Unit(name)); err != nil { // Disable also reloads systemd's unit files.
		return err
	}
	return errors.Join(os.RemoveAll(servicefile.RunPath(name, "")), servicefile.RemoveHistory(name), os.Remove(servicefile.Path(name)))
}
