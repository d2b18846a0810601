// Package health judges a resource: what is wrong, what the daemon does about it, what is at risk
// and what the administrator should do next. The judgement is a function of one snapshot, with no
// I/O and no clock of its own, so that "urbdadm health", "status --watch" and the metrics agree.
//
//	daemon --tree.LoadFacts--> control.Resource --Judge--> Report
//	                                            --MayStop, Harms--> what a step would cost
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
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

// How long something may take before it is reported.
const (
	RequestPatience = 3 * time.Second  // A request that waits for so long is a warning.
	RequestLimit    = 10 * time.Second // A request that waits for so long is critical.
	ResyncPatience  = 10 * time.Second // A resync that does not move for so long stands still.
)

// Kind names a finding for programs. Kinds are never renamed; docs/health.md lists them.
type Kind string

// The kinds of findings.
const (
	NotUp         Kind = "not-up"
	Unresponsive  Kind = "unresponsive"
	Suspended     Kind = "suspended"
	IOFails       Kind = "io-fails"
	WritesLost    Kind = "writes-lost"
	IOWaits       Kind = "io-waits"
	NoQuorum      Kind = "no-quorum"
	NoGoodData    Kind = "no-good-data"
	SplitBrain    Kind = "split-brain"
	NotConnected  Kind = "not-connected"
	NoBitmapSlot  Kind = "no-bitmap-slot"
	NoDisk        Kind = "no-disk"
	OldData       Kind = "old-data"
	PeerNoDisk    Kind = "peer-no-disk"
	PeerOldData   Kind = "peer-old-data"
	Resync        Kind = "resync"
	ResyncPaused  Kind = "resync-paused"
	ResyncStalled Kind = "resync-stalled"
	BlocksDiffer  Kind = "blocks-differ"
	Certificate   Kind = "certificate"

	NoPromise       Kind = "no-promise"
	VotesUnwritable Kind = "votes-unwritable"
	VotesVolatile   Kind = "votes-volatile"
)

// A Finding is one thing that is wrong. Its texts are full sentences.
type Finding struct {
	Kind   Kind    `json:"kind"`
	Level  Level   `json:"level"`
	Volume *uint32 `json:"volume,omitempty"`
	Peer   string  `json:"peer,omitempty"`
	Reason string  `json:"reason"`
	Doing  string  `json:"doing"` // What the daemon does about it.
	Risk   string  `json:"risk"`
	Next   string  `json:"next"` // What the administrator should do.
	// Mending is true if the finding goes away by itself.
	Mending bool `json:"mending"`
}

// A Report is the judgement of one resource, as this node sees it.
type Report struct {
	Name  string `json:"name"`
	Level Level  `json:"level"`
	State string `json:"state"`
	// Copies and GoodCopies are those of the volume that has the fewest good ones. A copy is good
	// if it is UpToDate, and is here or on a connected peer.
	Copies     int       `json:"copies"`
	GoodCopies int       `json:"good-copies"`
	Findings   []Finding `json:"findings"` // The worst comes first.
	Notes      []string  `json:"notes"`    // What is worth knowing, and is not wrong.
}

// Context is what a snapshot does not say. The zero value is usable.
type Context struct {
	Node string // The name of this node.
	// PeerDisk returns the path of a peer's disk, or "" if it is not known. It may be nil.
	PeerDisk func(resource, peer string, volume uint32) string
	// IsPromiseConfigured reports whether the configuration file asks for the promise. It may be nil.
	IsPromiseConfigured func(resource string) bool
}

// judge collects the findings of one resource.
type judge struct {
	Context
	r      *control.Resource
	report Report
}

// Judge judges a resource. Without the resource's Facts it judges by the states alone.
func Judge(r *control.Resource, in Context) Report {
	in.Node = cmp.Or(in.Node, "this node")
	j := &judge{Context: in, r: r, report: Report{Name: r.Name, Findings: []Finding{}, Notes: []string{}}}
	j.service()
	for i := range r.Connections {
		j.connection(&r.Connections[i])
	}
	for i := range r.Devices {
		v := volumeOf(r, &r.Devices[i])
		j.volume(v)
		j.promise(v)
		if good := len(v.goodPeers()) + count(v.good()); i == 0 || good < j.report.GoodCopies {
			j.report.GoodCopies, j.report.Copies = good, v.copies()
		}
	}
	j.voteFolder()
	slices.SortStableFunc(j.report.Findings, func(a, b Finding) int { return cmp.Compare(b.Level, a.Level) })
	if len(j.report.Findings) > 0 {
		j.report.Level = j.report.Findings[0].Level
	}
	j.report.State = j.state()
	return j.report
}

// Down is the report of a resource that should be up and is not.
func Down(name string, level Level) Report {
	return Report{Name: name, Level: level, State: "The resource is not up on this node.", Notes: []string{}, Findings: []Finding{{
		Kind: NotUp, Level: level, Reason: "The daemon does not have " + name + ".", Doing: doingNothing,
		Risk: "This node gets no writes, and cannot take over.", Next: "Bring it up: urbdadm up " + name}}}
}

// NeedsAdministrator reports whether a finding will not go away by itself.
func (r *Report) NeedsAdministrator() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return !f.Mending })
}

const (
	doingNothing = "The daemon waits for an administrator."
	nextNothing  = "Nothing needs to be done."
)

func (j *judge) add(f Finding) { j.report.Findings = append(j.report.Findings, f) }

func (j *judge) note(format string, args ...any) {
	j.report.Notes = append(j.report.Notes, fmt.Sprintf(format, args...))
}

func (j *judge) state() string {
	text := fmt.Sprintf("This node is %v", j.r.Info.Role)
	if primaries := primaryPeers(j.r); len(primaries) > 0 {
		text += fmt.Sprintf(", and %s Primary", are(primaries))
	}
	if len(j.r.Devices) == 0 {
		return text + ". The resource has no volumes."
	}
	return text + fmt.Sprintf(". Good copies in reach: %d of %d.", j.report.GoodCopies, j.report.Copies)
}

// service judges what stops the I/O of the whole resource.
func (j *judge) service() {
	const risk = "Applications on this node hang. Nothing that was written is lost."
	r := j.r
	suspended := func(reason, doing, next string) {
		j.add(Finding{Kind: Suspended, Level: Critical, Reason: reason, Doing: doing, Risk: risk, Next: next})
	}
	if r.Facts.Unresponsive {
		j.add(Finding{Kind: Unresponsive, Level: Critical, Doing: "The daemon logs what the thread is doing, and replaces it if it has died.",
			Reason: "The thread that serves the resource does not answer. All other states are the last known ones.",
			Risk:   risk, Next: "Read the daemon's log: journalctl -u urbd"})
	}
	if why := r.Facts.Recovering; why != "" {
		j.add(Finding{Kind: IOWaits, Level: Warning, Reason: sentence("I/O has not gone on since the daemon was restarted: " + why),
			Doing: "The daemon takes the volumes over.", Risk: risk, Next: "If this lasts, read the daemon's log: journalctl -u urbd"})
	}
	if r.Info.Susp {
		suspended("An administrator has suspended I/O.", doingNothing, "Let I/O go on: urbdadm resume-io "+r.Name)
	}
	switch {
	case !r.Info.SuspQuorum || r.Info.Role != genl.RolePrimary: // On a Secondary nothing waits, and the lack of quorum is the finding.
	case isReplaced(r):
		suspended("I/O waits, because another node has been promoted in this one's place.", doingNothing, stepsOfReplacedPrimary(r.Name))
	default:
		suspended("I/O waits, because this node has no quorum.", "I/O goes on as soon as quorum is back.",
			"Bring the missing peers back, or give up the waiting requests: urbdadm secondary --force "+r.Name)
	}
	if r.Info.SuspNoD {
		suspended("I/O waits, because no node in reach has UpToDate data.", "I/O goes on as soon as good data are in reach.",
			"Connect a node that has good data, or attach the disk that has them: urbdadm attach "+r.Name)
	}
	if r.Info.SuspFen {
		suspended("I/O waits until the lost peer is outdated or fenced.", "The daemon goes by the answer of the handler fence-peer.",
			"If the handler has failed, make sure that the peer is switched off, and only then run: urbdadm resume-io "+r.Name)
	}
	if r.Info.FailIO {
		j.add(Finding{Kind: IOFails, Level: Warning, Reason: "This node was forced to become Secondary while a volume was in use.",
			Doing: "The daemon fails all requests of the programs that still have a volume open.",
			Risk:  "This node should not be promoted until those programs have ended.", Next: "Stop those programs, and unmount the volumes."})
	}
	if !r.Facts.Examined {
		j.note("The daemon is of an older release. It does not say whether requests wait or a resync stands still.")
	}
}

// isReplaced reports whether this node is still Primary although another one has been promoted.
func isReplaced(r *control.Resource) bool {
	return slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Facts.Replaced })
}

func stepsOfReplacedPrimary(resource string) string {
	return fmt.Sprintf("Connecting the peers does not help. Give up the waiting requests with 'urbdadm secondary --force %s', unmount the volumes, and then run on every node: urbdadm adjust %[1]s", resource)
}

func primaryPeers(r *control.Resource) (names []string) {
	for i := range r.Connections {
		if c := &r.Connections[i]; c.Info.State == genl.Connected && c.Info.Role == genl.RolePrimary {
			names = append(names, c.Net.Name)
		}
	}
	return names
}
