package servicefile

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the two files in /run through which the commands and a promoter, the failover manager of a resource on
// one node, communicate. The promoter publishes a Status, and a command writes a Move to steer the service.

// Now returns the time since the boot, by CLOCK_BOOTTIME. The daemon and all files in RunDir use this clock.
func Now() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err)
	}
	return time.Duration(now.Nano())
}

// Phase is how far a service has got on one node.
type Phase string

// The phases.
const (
	Standby  Phase = "standby"
	Starting Phase = "starting"
	Running  Phase = "running"
	Stopping Phase = "stopping"
)

// Status is the state that a promoter publishes for health, the metrics and the commands.
type Status struct {
	At    time.Duration `json:"at"` // When it was written.
	Mode  Mode          `json:"mode"`
	Phase Phase         `json:"phase"`

	LacksAddress bool   `json:"lacks-address,omitempty"` // The service runs, and does not have its addresses at the moment.
	Blocker      string `json:"obstacle,omitempty"`      // Why this node would not start the service.
	FailedChecks string `json:"objection,omitempty"`     // The checks of promoter.CheckNode that fail on this node now.
	Stuck        string `json:"stuck,omitempty"`         // Why the stop does not end, once it has taken too long.

	Unfenced        string `json:"unfenced,omitempty"`         // Which units may run on several nodes, and what to do.
	FailsEverywhere bool   `json:"fails-everywhere,omitempty"` // The service has stopped moving, and is tried again on this node.

	Moves int `json:"moves,omitempty"` // How often the service has changed its node.

	Failures int    `json:"failures,omitempty"` // How often in a row the service has failed on this node.
	Failure  string `json:"failure,omitempty"`  // The last of these errors.
	// Log is the unit's last log output before that failure. Only root can read it, as only root can read the journal.
	Log string `json:"-"`
}

// A promoter writes its status after each change, and once in each StatusPeriod. It counts as dead after statusTTL.
const (
	StatusPeriod = 5 * time.Second
	statusTTL    = 10 * time.Second
)

// IsFresh reports whether the promoter that has written s is still running. s may be nil.
func (s *Status) IsFresh() bool { return s != nil && Now()-s.At < statusTTL }

// RunPath returns the path of a file in the folder of a resource's promoter.
func RunPath(resource, name string) string {
	return filepath.Join(statefile.Promoter.In(RunDir, resource), name)
}

var runFile = stored.Kind{IsIndented: true, Next: "Remove it. It is written again when it is needed"}

// CheckRunFiles returns an error for each file of a resource's promoter that cannot be used. Such a file counts as missing.
func CheckRunFiles(resource string) []error {
	_, errStatus := read[Status](runFile, RunPath(resource, "status.json"))
	_, errMove := read[Move](runFile, MovePath(resource))
	return stored.Refusals(errStatus, errMove)
}

// ReadStatus returns the last status of a promoter, or nil if there is none that can be read.
func ReadStatus(resource string) *Status {
	s, _ := read[Status](runFile, RunPath(resource, "status.json"))
	if s != nil && s.Failure != "" {
		log, _ := runFile.ReadBytes(RunPath(resource, "failure.log"))
		s.Log = string(log)
	}
	return s
}

// Load returns the service of a resource, and the status of its promoter if that is running. The error is that of Read.
// A user who may not read the file gets a service without parts, in the mode that the promoter reports.
func Load(resource string) (*Service, *Status, error) {
	service, err := Read(resource)
	status := ReadStatus(resource)
	if _, hidden := os.Lstat(Path(resource)); hidden == nil && errors.Is(err, os.ErrPermission) {
		service, err = &Service{Mode: cmp.Or(status, &Status{Mode: Run}).Mode}, nil
	}
	if !status.IsFresh() {
		status = nil
	}
	return service, status, err
}

// WriteStatus replaces the status of a promoter.
func WriteStatus(resource string, s *Status) error {
	var err error
	if s.Failure != "" {
		log := RunPath(resource, "failure.log")
		err = errors.Join(atomicfile.MakeDir(filepath.Dir(log)), atomicfile.Write(log, []byte(s.Log), 0o600))
	}
	return errors.Join(err, runFile.Write(RunPath(resource, "status.json"), s))
}

// RemoveStatus removes the status file of a promoter that exits.
func RemoveStatus(resource string) error { return os.Remove(RunPath(resource, "status.json")) }

// A Move asks the promoter to take or to give up the service. It expires, so that a command that dies leaves no node
// banned.
type Move struct {
	Here  bool          `json:"here"` // Run the service on this node if true, and on another one if false.
	Until time.Duration `json:"until"`
	// Why names the work for which a command stops the service and starts it again, such as a rollback. It is empty if an
	// administrator has asked for the move.
	Why string `json:"why,omitempty"`
}

// Maintenance returns Why. m may be nil.
func (m *Move) Maintenance() string {
	if m == nil {
		return ""
	}
	return m.Why
}

// MovePath returns the file of a move.
func MovePath(resource string) string { return RunPath(resource, "move.json") }

// ReadMove returns the move that is under way, or nil.
func ReadMove(resource string) *Move {
	if m, _ := read[Move](runFile, MovePath(resource)); m != nil && Now() < m.Until {
		return m
	}
	return nil
}

// WriteMove replaces the move that is under way. With nil it ends that move.
func WriteMove(resource string, m *Move) error {
	path := MovePath(resource)
	if m != nil {
		return runFile.Write(path, m)
	}
	return atomicfile.RemoveVolatile(path)
}
