// Package farcopy reads and writes a node's files about a scheduled backup, which "urbdadm backup --every" sets up. The
// manual calls such a backup a far copy.
//
//	/etc/urbd.d/NAME.backup.json    Schedule: the destination and the period. All nodes have it. (farcopy.go)
//	/run/urbd/backup/NAME.json      Status: what this node knows of the backups, for health and the metrics. (farcopy.go)
//	/var/lib/urbd/places/NAME.json  SavedDestination: where snapshots go without a schedule, and restic's keys. (destination.go)
//	/var/lib/urbd/backup-inventory  Findings: what the last listing of a repository has found. (inventory.go)
package farcopy

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// Dir has the schedules, and RunDir has the statuses. Only tests change them.
var (
	Dir    = folders.Etc
	RunDir = statefile.BackupStatus.Folder(folders.Run)
)

// Path returns where the schedule of a resource is.
func Path(resource string) string { return statefile.Schedule.Path(Dir, resource) }

func statusPath(resource string) string { return statefile.BackupStatus.In(RunDir, resource) }

var (
	scheduleFile = stored.Kind{IsIndented: true, Next: "Repeat 'urbdadm backup' with --every and all its other options"}
	statusFile   = stored.Kind{IsIndented: true, IsVolatile: true, Next: "Remove it. The unit writes it again"}
)

// Unit returns the name of the unit that repeats the backup of a resource.
func Unit(resource string) string { return "urbd-backup@" + resource + ".service" }

// A Schedule describes a repeated backup.
type Schedule struct {
	Folder  string            `json:"folder"` // The destination, as on the command line.
	Seconds int64             `json:"every-seconds"`
	Options map[string]string `json:"options,omitempty"` // The other options of the command, by their names.

	// FolderID is the ID of the folder that this node has first found at the destination. Nodes that do not share a
	// folder have different IDs. It is empty in a schedule of 0.4, until the unit has seen a backup.
	FolderID string `json:"folder-id,omitempty"`

	// IsRestic is true for a repository of restic. 0.5 would take that for a folder on a host called restic, and refuses this key.
	IsRestic bool `json:"restic,omitempty"`
}

// optionNames are the valid keys of Schedule.Options. Ignoring an unknown key could apply only part of a retention
// policy.
var optionNames = []string{"keep-last", "keep-minutely", "keep-hourly", "keep-daily", "keep-weekly", "keep-monthly", "scratch", "scratch-limit"}

const longestPeriod = 366 * 86400 // It is in seconds.

var periodUnits = []struct {
	suffix  string
	seconds int64
}{{"d", 86400}, {"h", 3600}, {"m", 60}, {"s", 1}}

// ParsePeriod reads a number with a unit, such as 30s or 1d, and returns seconds.
func ParsePeriod(text string) (int64, error) {
	for _, unit := range periodUnits {
		digits, ok := strings.CutSuffix(text, unit.suffix)
		if n, err := strconv.ParseInt(digits, 10, 64); ok && err == nil && n > 0 && n <= longestPeriod/unit.seconds {
			return n * unit.seconds, nil
		}
	}
	return 0, fmt.Errorf("%.64q is no period from 1s to 366d. Write it like 30s, 15m, 6h or 1d", text)
}

// PeriodText returns what ParsePeriod reads.
func (s *Schedule) PeriodText() string {
	i := 0
	for s.Seconds%periodUnits[i].seconds != 0 {
		i++
	}
	return fmt.Sprint(s.Seconds/periodUnits[i].seconds, periodUnits[i].suffix)
}

// Period is the time from the beginning of one backup to that of the next.
func (s *Schedule) Period() time.Duration { return time.Duration(s.Seconds) * time.Second }

// MaxAge is the age at which the newest backup is overdue. It exceeds the period, because a backup is dated when it
// begins and completes some time later.
func (s *Schedule) MaxAge() time.Duration { return s.Period() + max(s.Period()/2, 5*time.Minute) }

// Command returns the command that sets the schedule up, for a shell.
func (s *Schedule) Command(resource string) string {
	words := []string{"urbdadm backup", resource, remote.Quote(s.Folder), "--every", s.PeriodText()}
	for _, name := range slices.Sorted(maps.Keys(s.Options)) {
		words = append(words, "--"+name, remote.Quote(s.Options[name]))
	}
	return strings.Join(words, " ")
}

// Equal reports whether the two come from the same command.
func (s *Schedule) Equal(other *Schedule) bool {
	return s.Folder == other.Folder && s.Seconds == other.Seconds && maps.Equal(s.Options, other.Options)
}

// Check returns an error if the schedule is invalid.
func (s *Schedule) Check() error {
	if s.Folder == "" || s.Seconds < 1 || s.Seconds > longestPeriod {
		return errors.New("the folder is missing, or the period is out of range: give one from a second to 366 days")
	}
	for name := range s.Options {
		if !slices.Contains(optionNames, name) {
			return fmt.Errorf("the option %.64q is unknown", name)
		}
	}
	return nil
}

// Status is what the backup unit of a node reports. Its dates are by this node's clock.
type Status struct {
	At       time.Duration `json:"at"`               // When it was written, by servicefile.Now.
	Written  time.Time     `json:"written,omitzero"` // The date of that instant. 0.4 does not write it.
	Folder   string        `json:"folder"`           // That of the schedule.
	Since    time.Time     `json:"since"`            // When this node began to follow the schedule, in this boot.
	PolledAt time.Time     `json:"looked,omitzero"`  // When the poll began that the remaining fields come from.

	// Number is that of the newest backup which is of this resource's data and has been verified. It has all writes up
	// to Newest. Both are zero if no such backup is known.
	Number int64     `json:"state,omitempty"`
	Newest time.Time `json:"newest,omitzero"`
	Sender string    `json:"sender,omitempty"` // The node that has sent last.

	// Ahead names the newest backup if that has writes which this node lacks, and has not been given up.
	Ahead string `json:"ahead,omitempty"`

	Owed    int64 `json:"owed,omitempty"`    // The number of the first backup under a new schedule, until that is stored.
	Damaged int   `json:"damaged,omitempty"` // The number of backups that cannot be restored.
	IsBusy  bool  `json:"busy,omitempty"`    // Some node is using the destination.

	IsUnfit   bool   `json:"unfit,omitempty"`   // This node lacks good disks or quorum.
	IsSending bool   `json:"sending,omitempty"` // This node is making a backup.
	IsCopying bool   `json:"copying,omitempty"` // The folder has accepted that backup.
	Error     string `json:"error,omitempty"`   // Why this node's last backup or poll has failed, or what is wrong with the destination.
}

// Shifted returns the status for a clock that has been set forward by some time.
func (s Status) Shifted(by time.Duration) Status {
	for _, date := range []*time.Time{&s.Since, &s.PolledAt, &s.Newest} {
		if !date.IsZero() {
			*date = date.Add(by)
		}
	}
	return s
}

// The unit writes its status once in each StatusPeriod. It counts as dead after statusLifetime.
const (
	StatusPeriod   = 5 * time.Second
	statusLifetime = 30 * time.Second
)

// A Backup is a node's schedule and status for the repeated backup of a resource.
type Backup struct {
	Schedule
	Unreadable error // Why the schedule cannot be used, or nil.
	Status     Status
	IsRunning  bool // The unit runs. Otherwise Status is the last one that it has written, or empty.
}

// Read returns the schedule and the status of a resource, or nil if it has no schedule on this node.
func Read(resource string) *Backup {
	b := &Backup{}
	b.Unreadable = scheduleFile.Read(Path(resource), &b.Schedule)
	if errors.Is(b.Unreadable, fs.ErrNotExist) {
		return nil
	} else if err := b.Check(); b.Unreadable == nil && err != nil {
		b.Unreadable = scheduleFile.Refuse(Path(resource), err)
	}
	if path, has := strings.CutPrefix(b.Folder, ResticPrefix); has && !b.IsRestic { // It is of 0.5.
		b.Folder = "[restic]:" + path
	}
	var status Status
	if statusFile.Read(statusPath(resource), &status) == nil && status.Folder == b.Folder {
		age := servicefile.Now() - status.At
		if shift := time.Since(status.Written) - age; !status.Written.IsZero() && shift.Abs() >= time.Second { // The clock has been set since.
			status = status.Shifted(shift.Round(time.Second))
		}
		b.Status, b.IsRunning = status, age < statusLifetime
	}
	return b
}

// CheckStatus returns the error of a status file that cannot be used. Such a file counts as missing.
func CheckStatus(resource string) []error {
	return stored.Refusals(statusFile.Read(statusPath(resource), &Status{}))
}

// Write replaces the schedule of a resource, and makes the new file stable.
func Write(resource string, s *Schedule) error { return scheduleFile.Write(Path(resource), s) }

// WriteStatus replaces the status of a resource's unit.
func WriteStatus(resource string, s Status) error {
	s.At, s.Written = servicefile.Now(), time.Now()
	return statusFile.Write(statusPath(resource), s)
}

// Remove removes both files of a resource.
func Remove(resource string) error {
	if err := os.RemoveAll(statusPath(resource)); err != nil {
		return err
	}
	return os.RemoveAll(Path(resource))
}
