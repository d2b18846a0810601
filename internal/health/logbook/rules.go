package logbook

import "strings"

// A Topic marks the entries that health relates to a state, or that end when their cause is mended.
type Topic string

// The topics.
const (
	DiskError Topic = "disk-error" // A lower disk has failed a request.
	Stranger  Topic = "stranger"   // A listener has turned away an address that no path has.
	Handler   Topic = "handler"    // A handler could not be run, or has not fenced.
	StateFile Topic = "state-file" // A file in /var/lib/urbd could not be written.
)

// weight says what a line of the log means for health.
type weight int

const (
	shownByState weight = iota // Health sees the trouble itself for as long as it lasts, so no entry is made.
	note                       // No copy and no service is at risk.
	finding
)

// A rule applies to the messages that begin with its text.
type rule struct {
	begins string
	weight weight
	topic  Topic
	next   string
}

const checkRunFolder = "Make /run/urbd writable, with room to spare, before the daemon is restarted."

// rules lists the exceptions. Any other error is a finding, and any other warning is a note.
var rules = []rule{
	{begins: "connection state"},
	{begins: "connection attempt failed"},
	{begins: "Discarding network configuration"},
	{begins: "disk state"},
	{begins: "the backing device hangs"},
	{begins: "record"},
	{begins: "this node has lost its vote"},
	{begins: "the vote could not be stored"},
	{begins: "answered writes may be lost"},
	{begins: "the resync or verify makes no progress"},
	{begins: "TLS: "},
	{begins: "handler ended"}, // A failure is logged once more, as an error.

	// These are over by the time that health is asked, or health sees what is left of them.
	{begins: "the engine does not answer", weight: note},
	{begins: "the disk was set back", weight: note},
	{begins: "the stored vote cannot be used", weight: note},
	{begins: "on-suspended-primary-outdated: secondary --force failed", weight: note},
	{begins: "urbdadm and urbdsetup cannot reach this daemon", weight: note},
	{begins: "no upgrade", weight: note},
	{begins: "the successor failed", weight: note},
	{begins: "Closing unexpected connection", weight: note, topic: Stranger},

	{begins: "the lower disk has failed a request", weight: finding, topic: DiskError, next: "Look for the disk's errors with dmesg, and replace it if it has any."},
	{begins: "a handler has failed", weight: finding, topic: Handler, next: "Correct the section 'handlers' of the configuration, or the program that it names."},
	{begins: "the disk of the volume could not be noted", weight: finding, topic: StateFile, next: "Make /var/lib/urbd writable, with room to spare."},
	{begins: "the notes of the resource's disks have not followed it", weight: finding, topic: StateFile},
	{begins: "the votes of the resource have not followed it", weight: finding, topic: StateFile},
	{begins: "journal", weight: finding, next: checkRunFolder},
	{begins: "the peer resizes the volume, and we don't", weight: finding},
	{begins: "block device not taken over", weight: finding},
	{begins: "accept failed", weight: finding, next: "Check the daemon's limit on open files."},
}

func ruleOf(level, message string) rule {
	for _, r := range rules {
		if strings.HasPrefix(message, r.begins) {
			return r
		}
	}
	if level == "error" {
		return rule{weight: finding}
	}
	return rule{weight: note}
}
