package adm

import (
	"bytes"
	"strings"

	"github.com/urbd/urbd/control/config"
)

// This file has the type call, in which every command describes its work: one run of a lower tool (urbdsetup or
// urbdmeta), or of a handler. A call may have fallbacks, as when urbdmeta reads a disk that the daemon does not have.
// compose.go builds calls, and run.go runs them.

// tool is one of the programs below urbdadm.
type tool uint8

const (
	toolSetup tool = iota
	toolMeta
	toolShell // /bin/sh -c, for handlers
)

// timeoutClass says which of the timeouts applies to a call. See config.Global.CmdTimeout.
type timeoutClass uint8

const (
	short   timeoutClass = iota // questions
	medium                      // changes
	long                        // changes that wait for I/O or for a peer
	forever                     // calls that wait on purpose, or ask the user
)

// call is one run of a lower tool.
type call struct {
	tool         tool
	args         []string
	volume       *config.Volume // The volume whose meta data the call is about. Their format, in args, is found when the call is run.
	res          string         // The resource that the call is about.
	name         string         // The lower tool's command, such as "attach".
	timeoutClass timeoutClass
	env          []string          // Variables that are added to our own environment.
	path         [2]config.Address // The local and the remote end, in a call about a path.

	said        *bytes.Buffer // The error output of a call with orElse, which is held back.
	begun       bool          // runStages has started the call.
	hasTimedOut bool          // Its child was ended at the timeout.

	ignore   bool    // A failure of the call counts as success.
	orElse   []*call // The fallback: these calls are run if this one fails.
	final    []int   // With these exit codes, orElse is not run.
	hideElse bool    // The fallback is a retry. A dry run does not print it, and the first error is not shown.

	// bothFailed chooses the exit code if orElse fails too. If it is nil, the second code counts.
	bothFailed func(first, second int) int
}

// setup returns a call of urbdsetup's command name, about the resource res.
func setup(res, name string, args ...string) *call {
	return &call{tool: toolSetup, name: name, res: res, timeoutClass: timeoutClassOf(name), args: append([]string{name}, args...)}
}

// meta is a call of urbdmeta on a volume. Arguments before the command, such as
// --node-id, go into before.
func meta(res string, v *config.Volume, before []string, name string, args ...string) *call {
	all := append([]string{itoa(v.Minor), newFormat(), v.MetaDevice(), metaIndex(v, true)}, before...)
	c := &call{tool: toolMeta, name: name, res: res, timeoutClass: forever, args: append(append(all, name), args...)}
	if name != "create-md" { // create-md may convert the format, so it names the new one.
		c.volume = v
	}
	return c
}

// metaIndex says where the meta data are, in the words of urbdmeta or urbdsetup.
func metaIndex(v *config.Volume, forMeta bool) string {
	switch {
	case v.MetaDisk == "internal":
		return "internal"
	case v.MetaIndex >= 0:
		return itoa(v.MetaIndex)
	case forMeta:
		return "flex-external"
	default:
		return "flexible"
	}
}

func timeoutClassOf(name string) timeoutClass {
	switch name {
	case "role", "peer-role", "cstate", "dstate", "get-gi", "show-gi", "show", "check-resize":
		return short
	case "down", "detach", "primary", "secondary", "invalidate", "invalidate-remote":
		return long
	case "wait-connect-resource", "wait-connect-connection", "wait-connect-volume",
		"wait-sync-resource", "wait-sync-connection", "wait-sync-volume", "status":
		return forever
	}
	return medium
}

// or makes the other calls run if c fails.
func (c *call) or(others ...*call) *call {
	c.orElse = others
	return c
}

// unless names exit codes with which c's failure is final.
func (c *call) unless(codes ...int) *call {
	c.final = codes
	return c
}

// tolerant has a failure of c ignored.
func (c *call) tolerant() *call {
	c.ignore = true
	return c
}

// line joins words as a call is printed: with blanks between them, and a backslash before every character that is
// special to a shell.
func line(words []string) string {
	var b strings.Builder
	for i, w := range words {
		if i > 0 {
			b.WriteByte(' ')
		}
		escape(&b, w)
	}
	return b.String()
}

func escape(b *strings.Builder, word string) {
	for i := 0; i < len(word); i++ {
		c := word[i]
		plain := c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' ||
			strings.IndexByte("%+-./:=@_", c) >= 0
		if !plain {
			b.WriteByte('\\')
		}
		b.WriteByte(c)
	}
}
