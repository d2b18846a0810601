package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication/state"
)

// This file runs the commands that change something. Each sends one request to the daemon, repeats it while the daemon
// is in a transient state, and prints a refusal in drbdsetup's words, followed by advice from nextstep.go.

// change sends the request of a command and prints the daemon's answer.
func change(t *tool, c *call) int {
	t.warnOfIdleOptions(c)
	reply, err := t.request(c)
	if err != nil {
		return t.fail(err)
	}
	return t.verdict(c, reply)
}

// warnOfIdleOptions names the options of a call that have no effect, unless urbdadm has done so.
func (t *tool) warnOfIdleOptions(c *call) {
	if calledByUrbdadm() || c.options == nil || t.underDRBDName() {
		return
	}
	for _, o := range c.options.Options {
		given := slices.ContainsFunc(c.fields, func(f genl.FieldValue) bool { return f.Number == o.Field })
		if given && o.IsIdle {
			fmt.Fprintf(t.err, "option '--%s' is not implemented yet and has no effect\n", o.Name)
		}
	}
}

// verify starts a verify. On a terminal it says how to follow the progress, because the verify goes on in the
// background.
func verify(t *tool, c *call) int {
	code := change(t, c)
	if code == exitOK && terminal.Is(t.err) {
		fmt.Fprintf(t.err, "The verify has begun. 'urbdadm wait-sync %s' shows how far it is, and waits for its end.\n", c.object())
	}
	return code
}

// message builds the request of a call.
func (c *call) message() *genl.Message {
	var flags uint32
	if c.reset {
		flags = genl.FlagSetDefaults
	}
	m := genl.NewMessage(c.command.request, c.minor, flags)
	id := c.id
	if c.command.request == genl.CmdForgetPeer {
		m.Put(&genl.ForgetPeerParms{PeerNodeID: int32(id.PeerNodeID), KeepRecord: c.has("keep-record"), OnlyKey: c.has("only-key")})
		id.PeerNodeID = genl.NoNode
	}
	m.PutContext(id)
	if c.options != nil {
		m.PutFields(c.options.Nest, c.fields...)
	}
	for _, p := range c.extra {
		m.PutFields(p.nest, p.fields...)
	}
	return m
}

// A request that meets a transient state is repeated with a backoff from retryFirst on, for retryTotal at most.
const (
	retryFirst = time.Second / 16
	retryTotal = 10 * time.Second
)

func (t *tool) request(c *call) (*genl.Message, error) {
	m, waited := c.message(), time.Duration(0)
	backoff := pause.Backoff{First: retryFirst}
	for {
		reply, err := t.doAfterZeroing(m)
		if err != nil || reply.Code() != genl.SSInTransientState || waited >= retryTotal {
			return reply, err
		}
		delay := backoff.Next()
		time.Sleep(delay)
		waited += delay
	}
}

// How often a resize is repeated while a disk is being zeroed, and how often it says so.
const (
	zeroingPause  = 2 * time.Second
	zeroingReport = 30 * time.Second
)

// doAfterZeroing repeats a request for as long as the daemon says that a disk is being zeroed.
func (t *tool) doAfterZeroing(m *genl.Message) (*genl.Message, error) {
	reported := time.Now().Add(zeroingPause - zeroingReport)
	advice := " To use the room at once as it is, interrupt the command and repeat it with --keep-data."
	backoff := pause.Backoff{First: retryFirst, Max: zeroingPause}
	for {
		reply, err := t.client.Do(m)
		if err != nil || reply.Code() != genl.SSConcurrentStChg {
			return reply, err
		}
		var said genl.CfgReply
		if _, err := reply.Get(&said); err != nil || said.Cause != state.CauseZeroing {
			return reply, nil
		}
		if time.Since(reported) > zeroingReport {
			fmt.Fprintln(t.err, strings.Join(said.InfoText, " ")+advice)
			reported, advice = time.Now(), ""
		}
		time.Sleep(backoff.Next())
	}
}

// verdict prints a failure to standard error and returns the exit code.
func (t *tool) verdict(c *call, reply *genl.Message) int {
	var info genl.CfgReply
	if _, err := reply.Get(&info); err != nil {
		return t.fail(err)
	}
	var lines []string
	switch code := reply.Code(); {
	case !code.OK():
		lines = t.refusalLines(c, code, &info)
	case len(info.InfoText) == 0:
	case t.underDRBDName():
		lines = append([]string{"warnings from kernel:"}, info.InfoText...)
	default:
		lines = append([]string{"warnings from the daemon:"}, info.InfoText...)
	}
	for _, line := range lines {
		fmt.Fprintln(t.err, strings.TrimSuffix(line, "\n"))
	}
	return reply.Code().ExitCode()
}

// refusalLines is DRBD's line about a code, then the cause as the daemon gave it, then the next step.
func (t *tool) refusalLines(c *call, code genl.RetCode, info *genl.CfgReply) []string {
	object, cause := c.object(), news(code, info.InfoText)
	text := failure(object, code)
	firstLine, _, _ := strings.Cut(text, "\n")
	// DRBD's text for these two codes goes on to advise a command of drbdadm. That part is cut off under our own name,
	// and whenever it would advise new meta data for a disk that may have some.
	if code == genl.ErrMDInvalid && mayHaveMetaData(info) || !t.underDRBDName() && (code == genl.ErrMDInvalid || code == genl.ErrMDUnclean) {
		text = firstLine
	}
	lines := []string{text}
	if t.underDRBDName() {
		lines[0] += "\n" // DRBD ends the line even where the text has done so.
		if len(cause) > 0 {
			lines = append(lines, "additional info from kernel:")
		}
	}
	lines = append(lines, cause...)
	if code == genl.ErrResNotKnown {
		return append(lines, fmt.Sprintf("%s is not up: '%s up %s' brings it up.", object, strings.Replace(t.name, "setup", "adm", 1), object))
	}
	if t.underDRBDName() {
		return lines
	}
	if next := t.nextStep(c, code, info); next != "" {
		lines = append(lines, next)
	}
	return lines
}

// news returns the daemon's lines without what only repeats the text of the code.
func news(code genl.RetCode, lines []string) (out []string) {
	said, _, _ := strings.Cut(code.Text(), "\n")
	for _, line := range lines {
		if rest, again := strings.CutPrefix(line, said); again && said != "" {
			line = strings.TrimSpace(rest)
			if strings.HasPrefix(line, "(") && strings.HasSuffix(line, ")") {
				line = line[1 : len(line)-1]
			}
		}
		if line != "" {
			out = append(out, line)
		}
	}
	return out
}

// mayHaveMetaData reports whether a disk that was refused with ErrMDInvalid may have meta data all the same: the daemon
// has given a reason, and that is not their absence.
func mayHaveMetaData(info *genl.CfgReply) bool {
	return len(info.InfoText) > 0 && info.Cause != state.CauseNoMetaData
}

// failure is drbdsetup's line about a code.
func failure(object string, code genl.RetCode) string {
	text := code.Text()
	switch {
	case code.StateChange() && text == "":
		return fmt.Sprintf("%s: State change failed: (%d)unknown error.", object, code)
	case code.StateChange():
		return fmt.Sprintf("%s: State change failed: (%d) %s", object, code, text)
	case text == "":
		return fmt.Sprintf("%s: Error code %d unknown.\nYou should update the drbd userland tools.", object, code)
	}
	return fmt.Sprintf("%s: Failure: (%d) %s", object, code, text)
}

// newMinor refuses a minor that kernel DRBD has: both would claim /dev/drbdN.
func newMinor(t *tool, c *call) int {
	node := fmt.Sprintf("/sys/devices/virtual/block/drbd%d", c.minor)
	if _, err := os.Stat(node); err == nil {
		return t.refuse(exitUsage, refusal.Because("new-minor %s %d %d: sysfs node '%s' (already? still?) exists", c.id.ResourceName, c.minor, c.id.Volume, node).
			Then("The kernel's DRBD has minor %d. Take its resource down with DRBD's own drbdadm, or choose another minor.", c.minor))
	}
	return change(t, c)
}

// down takes one resource down, or all. An unknown resource counts as down.
func down(t *tool, c *call) int {
	names := []string{c.id.ResourceName}
	if c.id.ResourceName == "all" {
		tr, err := client.Load(t.client, "")
		if err != nil {
			return t.fail(err)
		}
		names = nil
		for i := range tr.Resources {
			names = append(names, tr.Resources[i].Name)
		}
	}
	worst := exitOK
	for _, name := range names {
		c.id.ResourceName = name
		reply, err := t.request(c)
		if err != nil {
			return t.fail(err)
		}
		if reply.Code() != genl.ErrResNotKnown {
			worst = max(worst, t.verdict(c, reply))
		}
	}
	return worst
}
