// Package health evaluates the state of a resource: what is wrong, what the daemon does about it, what is at risk, and
// what the administrator should do next. The evaluation is a pure function of one snapshot, with no I/O and no clock of
// its own, so that "urbdadm health", "status --watch" and the metrics agree.
//
//	daemon --package client--> control.Resource --Evaluate--> Report
//	                                            --MayStop, HarmOf...--> what a command would cost
//
// Each file checks one subject, and adds a Finding for every problem that it sees. causes.go then reduces the findings
// to their root causes, and checks.go lists the conditions for OK.
//
// "The promise" is urbd's guarantee that no failover loses an acknowledged write. A volume has it while its nodes keep
// a record.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/scrub/rescued"
)

// Level says how bad something is. Its numbers are the exit codes of monitoring plugins.
type Level int

// Levels, from the best to the worst.
const (
	OK       Level = iota
	Warning        // Applications are served, but with fewer copies or more slowly than configured.
	Critical       // Applications are not served on this node, or the copies have diverged.
)

func (l Level) String() string { return [...]string{"OK", "WARNING", "CRITICAL"}[l] }

// MarshalText is the level in JSON.
func (l Level) MarshalText() ([]byte, error) { return []byte(strings.ToLower(l.String())), nil }

// UnmarshalText undoes MarshalText.
func (l *Level) UnmarshalText(text []byte) error {
	for *l = OK; *l <= Critical; *l++ {
		if strings.EqualFold(l.String(), string(text)) {
			return nil
		}
	}
	*l = Critical
	return fmt.Errorf("%q is no level of health", text)
}

// How long something may take before it is reported.
const (
	RequestWarnAfter     = 3 * time.Second  // A request that waits for so long is a warning.
	RequestCriticalAfter = 10 * time.Second // A request that waits for so long is critical.
	ResyncStallAfter     = 10 * time.Second // A resync without progress for so long counts as stalled.
)

// A Report is the health of one resource, as this node sees it.
type Report struct {
	Name    string   `json:"name"`
	Level   Level    `json:"level"`
	State   string   `json:"state"`
	Role    string   `json:"role,omitempty"` // It is empty if the resource is not up.
	Volumes []Volume `json:"volumes"`
	// Copies and GoodCopies are those of the volume that has the fewest good ones. A copy is good
	// if it is UpToDate, and is here or on a connected peer.
	Copies     int       `json:"copies"`
	GoodCopies int       `json:"good-copies"`
	Findings   []Finding `json:"findings"` // The worst comes first.
	Notes      []string  `json:"notes"`    // What is worth knowing, and is not wrong.
	// Logged has the daemon's warnings that put nothing at risk, and its old errors.
	Logged []string `json:"logged,omitempty"`
	Checks []Check  `json:"checks"`
	// LastScrub is nil if no scrub has been complete.
	LastScrub *LastScrub `json:"last-scrub,omitempty"`
	// Backup is nil if this node has no repeated backup of the resource.
	Backup *Backup `json:"backup,omitempty"`
	// Symptoms has the worst level of each kind that was seen, also of those that Findings leaves out as consequences.
	Symptoms map[Kind]Level `json:"-"`
}

// A Volume is the state of a volume on this node, in short.
type Volume struct {
	Number     uint32 `json:"volume"`
	Disk       string `json:"disk"`
	IsClient   bool   `json:"client"` // It is meant to have no disk here.
	Bytes      uint64 `json:"bytes"`
	RoomBytes  uint64 `json:"room-bytes"` // How large it could be on the disk here; 0 without a disk.
	Copies     int    `json:"copies"`
	GoodCopies int    `json:"good-copies"`
	// Checksums is nil if the disk here keeps none.
	Checksums *Checksums `json:"checksums,omitempty"`
}

// Context is the input of Evaluate that does not come from the daemon. The zero value is usable.
type Context struct {
	Node string    // The name of this node.
	Now  time.Time // If it is zero, no scrub is overdue.
	// PeerDisk returns the path of a peer's disk, or "" if it is not known. It may be nil.
	PeerDisk func(resource, peer string, volume uint32) string
	// IsPromiseConfigured reports whether the configuration file asks for the promise. It may be nil.
	IsPromiseConfigured func(resource string) bool
	// File compares the configuration with the running resource. It is nil if the node has no configuration, or the
	// caller reads none.
	File *Comparison
	// DamagedFiles are the errors from reading the files that this node stores for the resource.
	DamagedFiles []error
	// Service is nil if the resource has none on this node.
	Service *Service
	// IsInMaintenance says that a command such as rollback is working on the resource, with or without a service.
	IsInMaintenance bool
	// Backup is nil if this node has no repeated backup of the resource.
	Backup *farcopy.Backup
	// DamagedSnapshots are those that this node has last seen damaged.
	DamagedSnapshots []string
	// Repositories has what this node has last found wrong with each repository of the resource, by its destination.
	Repositories map[string]farcopy.Findings
	// PendingSetup is what "init --from" has left to be set up again.
	PendingSetup PendingSetup
	// Rescued is what the resyncs after crashes have saved on this node, the newest first.
	Rescued []rescued.Summary
}

// A checker collects the findings of one resource.
type checker struct {
	Context
	r        *control.Resource
	volumes  []*volume
	log      []logbook.Entry
	scrubbed control.Scrubs
	report   Report
}

// thisNode stands for the name of this node in sentences, and in commands if the name is not known.
const thisNode = "this node"

// Evaluate runs all checks on a resource, and returns its report.
func Evaluate(r *control.Resource, in Context) Report {
	in.Node = cmp.Or(in.Node, thisNode)
	j := &checker{Context: in, r: r, log: logbook.Decode(r.Facts.Logged), scrubbed: r.Scrubs(),
		report: Report{Name: r.Name, Role: r.Info.Role.String(), Volumes: []Volume{}, Notes: []string{}, Symptoms: map[Kind]Level{}}}
	for i := range r.Devices {
		j.volumes = append(j.volumes, volumeOf(r, &r.Devices[i]))
	}
	j.service()
	j.connections()
	j.secrets()
	for i, v := range j.volumes {
		j.volume(v)
		j.promise(v)
		j.checksums(v)
		summary := Volume{Number: v.Volume, Disk: v.Info.DiskState.String(), IsClient: v.client(),
			Bytes: v.Stats.Size << 9, RoomBytes: v.Facts.Room << 9, Copies: v.copies(), GoodCopies: v.goodCopies(), Checksums: ChecksumsOf(v.Device)}
		j.report.Volumes = append(j.report.Volumes, summary)
		if i == 0 || summary.GoodCopies < j.report.GoodCopies {
			j.report.GoodCopies, j.report.Copies = summary.GoodCopies, summary.Copies
		}
	}
	j.pairRule()
	j.restore()
	j.scrubs()
	j.rescuedBlocks()
	j.voteFolder()
	j.witnessOnServer()
	j.configuration()
	j.promoter()
	j.backup()
	j.pendingSetup()
	j.damagedFiles()
	j.logged()
	j.removedNodes()
	j.report.Findings = append([]Finding{}, onlyCauses(j.report.Findings)...)
	slices.SortStableFunc(j.report.Findings, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	if len(j.report.Findings) > 0 {
		j.report.Level = j.report.Findings[0].Level
	}
	j.report.State, j.report.Checks = j.state(), j.checks()
	return j.report
}

// Down is the report of a resource that should be up on a node and is not.
func Down(node, name string, level Level) Report {
	f := Finding{Kind: NotUp, Level: level, Reason: "The daemon does not have " + name + ".", Doing: doingNothing, Risk: "This node gets no writes, and cannot take over."}
	f.Advise("Bring it up.", Adm(node, "up", name))
	return Report{Name: name, Level: level, State: "The resource is not up on this node.", Volumes: []Volume{}, Notes: []string{}, Findings: []Finding{f},
		Checks: []Check{{Name: checkRules[0].name, Result: Failed, Text: checkRules[0].text}}}
}

// NeedsAdministrator reports whether a finding will not go away by itself.
func (r *Report) NeedsAdministrator() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return !f.SelfHealing })
}

const (
	doingNothing = "The daemon waits for an administrator."
	nextNothing  = "Nothing needs to be done."
)

func (j *checker) add(f Finding) {
	j.dropWitnessCommands(&f)
	j.report.Findings = append(j.report.Findings, f)
	j.symptom(f.Kind, f.Level)
}

func (j *checker) symptom(kind Kind, level Level) {
	j.report.Symptoms[kind] = max(j.report.Symptoms[kind], level)
}

// adm is a command of urbdadm on this node.
func (j *checker) adm(args ...string) Command { return Adm(j.Node, args...) }

// askOn returns the command that runs health on a node.
func (j *checker) askOn(node string) Command { return Adm(node, "health", j.r.Name) }

func (j *checker) dmesg() Command { return Command{j.Node, []string{"dmesg"}} }

func (j *checker) journal() Command { return Command{j.Node, []string{"journalctl", "-u", "urbd"}} }

func (j *checker) note(format string, args ...any) {
	j.report.Notes = append(j.report.Notes, fmt.Sprintf(format, args...))
}

func (j *checker) state() string {
	text := fmt.Sprintf("This node is %v", j.r.Info.Role)
	if primaries := primaryPeers(j.r); len(primaries) > 0 {
		text += fmt.Sprintf(", and %s Primary", are(primaries))
	}
	if len(j.r.Devices) == 0 {
		return text + ". The resource has no volumes."
	}
	return text + fmt.Sprintf(". Good copies in reach: %d of %d.", j.report.GoodCopies, j.report.Copies)
}
