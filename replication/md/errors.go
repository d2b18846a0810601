package md

import "fmt"

// Problem is a class of reasons to refuse meta data.
type Problem uint8

const (
	NoSignature    Problem = iota + 1 // There is no magic. The meta data never existed, were wiped, or lie elsewhere.
	UnknownVersion                    // The magic belongs to a version of DRBD's format that urbd does not read.
	Invalid                           // A field is out of range, so the superblock is torn or is garbage.
	WrongSize                         // The offsets or sizes belong to a device of another size.
	TooSmall                          // The device has no room for the meta data.
	WrongNode                         // The meta data belong to another node of the cluster.
	Unclean                           // The activity log has to be applied first.
	Shrunk                            // The device is smaller than the agreed size.
	UnknownFeature                    // A flag of a later version is set.
)

// Error says why meta data are refused.
type Error struct {
	Problem Problem
	Detail  string

	// Steps go with UnknownFeature if the flags are known. They say what to do under DRBD so that the disk is accepted.
	Steps string
}

// texts holds the message for each problem, in the words of DRBD's tools where those fit. DRBD also prints "No valid
// meta-data signature found" for four other problems, and advises creating new meta data. That advice suits only a
// device without meta data, so those problems have their own messages here.
var texts = map[Problem]string{
	NoSignature:    "No valid meta-data signature found.",
	UnknownVersion: "There are meta data of another version.",
	Invalid:        "There are meta data that can't be used.",
	WrongSize:      "There are meta data of a device of another size.",
	TooSmall:       "Meta device too small.",
	WrongNode:      "There are good meta data of another node.",
	Unclean:        "Unclean meta-data found.",
	Shrunk:         "Implicit device shrinking not allowed.",
	UnknownFeature: "The meta data have a feature flag that this version does not know.",
}

// DRBD's return codes (enum drbd_ret_code) for an attach that is refused.
const (
	codeMDDiskTooSmall = 112 // ERR_MD_DISK_TOO_SMALL
	codeMDInvalid      = 119 // ERR_MD_INVALID
	codeMDUnclean      = 165 // ERR_MD_UNCLEAN
	codeImplicitShrink = 170 // ERR_IMPLICIT_SHRINK
)

// Error returns DRBD's message for the problem and what was found.
func (e *Error) Error() string {
	if e.Steps != "" {
		return "These meta data of DRBD 9.2.20, 9.3.4 or later cannot be taken over yet: " + e.Detail + ".\n" + e.Steps
	}
	if e.Detail == "" {
		return texts[e.Problem]
	}
	text := texts[e.Problem] + " (" + e.Detail + ")"
	if e.Problem == UnknownFeature {
		text += "\nA later version of DRBD or urbd wrote them. Use that version, or give the feature up with 'urbdadm clear-unknown-flags RESOURCE'."
	}
	return text
}

// Code returns the enum drbd_ret_code with which an attach is refused.
func (e *Error) Code() int {
	switch e.Problem {
	case TooSmall:
		return codeMDDiskTooSmall
	case Unclean:
		return codeMDUnclean
	case Shrunk:
		return codeImplicitShrink
	}
	return codeMDInvalid
}

func refuse(p Problem, format string, args ...any) error {
	return &Error{Problem: p, Detail: fmt.Sprintf(format, args...)}
}

func refuseUnsettled(format string, args ...any) error {
	return &Error{Problem: UnknownFeature, Detail: fmt.Sprintf(format, args...), Steps: "Bring the resource up with that DRBD, " +
		"connect all nodes, and wait until 'drbdsetup status --statistics' shows out-of-sync:0 for each peer with a disk.\n" +
		"Blocks that a verify has found need 'drbdadm invalidate --reset-bitmap=no RESOURCE' on the node that is wrong, " +
		"and a node that has left for good needs 'drbdsetup forget-peer RESOURCE NODE-ID'.\n" +
		"Then demote the Primary, run 'drbdadm down RESOURCE' on this node, and after that 'urbdadm up RESOURCE'."}
}

func refuseBookmark() error {
	return &Error{Problem: UnknownFeature, Detail: "changed blocks are tracked for a backup, which urbd does not continue",
		Steps: "Bring the resource up with that DRBD, and run 'drbdadm cbt-stop RESOURCE/VOLUME'. The next backup that counts on " +
			"the tracking has to be a full one.\nThen run 'drbdadm down RESOURCE' on this node, and after that 'urbdadm up RESOURCE'. " +
			"Without DRBD, 'urbdadm clear-unknown-flags RESOURCE' ends the tracking."}
}
