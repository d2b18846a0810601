package health

import (
	"fmt"
	"strings"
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

	NoPrimary       Kind = "no-primary"
	ReplacedPrimary Kind = "replaced-primary"
	NoFailOver      Kind = "no-fail-over"
	PathDown        Kind = "path-down"
	VerifyCutShort  Kind = "verify-cut-short"
	SlowDisk        Kind = "slow-disk"
	SlowPeer        Kind = "slow-peer"
	BadNetwork      Kind = "bad-network"
	UnstableLink    Kind = "unstable-link"
	DiskErrors      Kind = "disk-errors"
	BadHandler      Kind = "bad-handler"
	LoggedError     Kind = "logged-error"
	ConfigDiffers   Kind = "config-differs"
	SecretUntried   Kind = "secret-untried"
	WeakSecret      Kind = "weak-secret"
	SettingsDiffer  Kind = "settings-differ"
	NotChecked      Kind = "not-checked"
	BadSector       Kind = "bad-sector"
	DamagedFile     Kind = "damaged-file"
	ScrubOverdue    Kind = "scrub-overdue"

	ServiceDown     Kind = "service-down"
	ServiceFailed   Kind = "service-failed"
	ServiceUnfenced Kind = "service-unfenced"
	ServiceStuck    Kind = "service-stuck"
	ServiceHeld     Kind = "service-held"
	NoPromoter      Kind = "no-promoter"
	NoStandby       Kind = "no-standby"

	BackupFails Kind = "backup-fails"
	BackupOld   Kind = "backup-old"
	BackupOff   Kind = "backup-off"
	MessagesOff Kind = "messages-off"

	RestoreUnfinished Kind = "restore-unfinished"
	RemovedNode       Kind = "removed-node"
)

// A Finding is one problem, with its risk and its remedy. Its texts are full sentences.
type Finding struct {
	Kind   Kind    `json:"kind"`
	Level  Level   `json:"level"`
	Volume *uint32 `json:"volume,omitempty"`
	Peer   string  `json:"peer,omitempty"`
	// Peers lists all peers of a finding that is about several. Peer is the first of them.
	Peers  []string `json:"peers,omitempty"`
	Reason string   `json:"reason"`
	Doing  string   `json:"doing"` // What the daemon does about it.
	Risk   string   `json:"risk"`
	Next   string   `json:"next"` // What the administrator should do.
	// Commands are those commands of Next that need no decision, in order. None of them discards an acknowledged write
	// or a good copy.
	Commands []Command `json:"commands"`
	// Consequences are the kinds of the findings that were left out, because this one explains them.
	Consequences []Kind `json:"consequences,omitempty"`
	// SelfHealing is true if the finding goes away without an administrator.
	SelfHealing bool `json:"mending"`
	// IsRecent is true if the finding is about events of the last minutes, whose cause may be over.
	IsRecent bool `json:"lately,omitempty"`
	// OfScrub is true if the finding is about blocks that the last scrub has left unrepaired. All connected nodes
	// report the same one.
	OfScrub bool `json:"of-scrub,omitempty"`

	causes []cause // The findings that would explain this one, the likeliest first.
	effect string  // Text to add to the risk of the finding that explains this one.
	// lastResort is text to add to the advice of the finding that explains this one.
	lastResort string
}

// A Command is a program with its arguments, and the node to run it on.
type Command struct {
	Node string   `json:"node"`
	Args []string `json:"args"`
}

// Adm returns a command of urbdadm.
func Adm(node string, args ...string) Command {
	return Command{Node: node, Args: append([]string{"urbdadm"}, args...)}
}

// IsReferral reports whether the command only runs health on another node.
func (c Command) IsReferral() bool { return len(c.Args) > 1 && c.Args[1] == "health" }

// Advise sets the next step. The text is made from the commands, so a reader and a program are told the same.
func (f *Finding) Advise(introduction string, commands ...Command) {
	f.Next, f.Commands = adviceText(introduction, commands), append([]Command{}, commands...)
}

func adviceText(introduction string, commands []Command) string {
	var text strings.Builder
	text.WriteString(strings.TrimSpace(introduction))
	for i, c := range commands {
		switch {
		case i == 0:
			fmt.Fprintf(&text, " Run on %s: ", c.Node)
		case c.Node == commands[i-1].Node:
			text.WriteString("; ")
		default:
			fmt.Fprintf(&text, ". Then on %s: ", c.Node)
		}
		text.WriteString(strings.Join(c.Args, " "))
	}
	return strings.TrimSpace(text.String())
}

// AllPeers returns the peers that the finding is about.
func (f *Finding) AllPeers() []string {
	if len(f.Peers) == 0 && f.Peer != "" {
		return []string{f.Peer}
	}
	return f.Peers
}
