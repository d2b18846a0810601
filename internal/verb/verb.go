// Package verb lets a feature offer verbs in urbdadm from its own folder.
//
// A feature describes each verb as a Verb. urbdadm splits the command line, refuses options that the verb does not have,
// prints help and manual pages from the description, and then runs the verb with a Call.
package verb

import (
	"slices"

	"github.com/urbd/urbd/internal/cli/getopt"
)

// Verb is one word after urbdadm.
type Verb struct {
	Name    string
	Usage   string // Its arguments, as help and manual show them. A verb without this takes none.
	Help    string // One line.
	Details string // What the help says beyond that line.
	Example string
	Options []Option

	IsExpert       bool // Only 'hidden-commands' lists it.
	TakesResources bool // Its arguments are resources or "all", and the shell completes them.
	UsageCode      int  // The exit code of a wrong command line, if it is not ExitFailed.

	Run func(*Call) int
}

// Option is an option of a verb.
type Option struct {
	Name string
	Arg  getopt.Arg
	Help string
	Task string // It heads the option in the help of a verb that does several things.
}

// Task returns options under a heading.
func Task(heading string, options []Option) []Option {
	options = slices.Clone(options)
	for i := range options {
		options[i].Task = heading
	}
	return options
}

// CheckedResources is the Usage of a verb that checks some resources, or all. urbdadm refuses arguments that such a
// verb would ignore, with ExitNotKnown.
const CheckedResources = "[RESOURCE...]"

// The exit codes that verbs share.
const (
	ExitFailed   = 1
	ExitNotKnown = 2
	ExitExecute  = 20 // A program could not be run, or took too long.
)

// NothingDone ends the refusal of a command line.
const NothingDone = "Nothing was done."
