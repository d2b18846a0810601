package verbs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/verb"
)

// This file has the command scrub. The daemons do the work, and the command follows it. report.go has its texts.

var scrubVerb = verb.Verb{Name: "scrub", TakesResources: true, UsageCode: exitNotFinished, Usage: "{all|RESOURCE...}", Run: run(command.scrub), Example: "scrub r0 --repair",
	Details: "It works from any node, and the volumes stay in use. It repairs unreadable sectors and copies that checksums show to be wrong, and overwrites any other copy only with --repair " +
		"or --keep. Ctrl-C stops it, and the same command goes on at that place.",
	Options: []verb.Option{
		{Name: "repair", Arg: getopt.None, Help: "Overwrite the copies that a majority of all disks outvotes, after saving them."},
		{Name: "keep", Arg: getopt.Required, Help: "Where the copies differ, take that of this NODE, and save the others. With --undo or --bring-back, bring back this node's copy."},
		{Name: "offset", Arg: getopt.Required, Help: "With --keep, take only the block at this OFFSET in bytes. If no good disk can read it, NODE may be the target of a resync."},
		{Name: "length", Arg: getopt.Required, Help: "With --offset, take all blocks in a range of this SIZE, such as 64K."},
		{Name: "yes", Arg: getopt.None, Help: "Do not ask, however many blocks differ."},
		{Name: "restart", Arg: getopt.None, Help: "Begin at the start, and not where the last scrub was stopped."},
		{Name: "if-due", Arg: getopt.None, Help: "Do nothing if a scrub is under way or has ended within 14 days. This is for a timer."},
		{Name: "status", Arg: getopt.None, Help: "Show the present and the last scrub, and begin none."},
		{Name: "json", Arg: getopt.Optional, Help: "With --status, print JSON."},
		{Name: "stop", Arg: getopt.None, Help: "Stop the scrub. The next one goes on at the same place."},
		{Name: "undo", Arg: getopt.None, Help: "Write back the blocks that the last repair has saved, unless they have been written since."},
		{Name: "id", Arg: getopt.Required, Help: "With --undo, take back the scrub with this ID, and not the last one."},
		{Name: "list-saved", Arg: getopt.None, Help: "List the repairs and resyncs whose blocks this node has saved. With --verbose, list the blocks."},
		{Name: "bring-back", Arg: getopt.Required, Help: "Write back the block at this OFFSET in bytes, as this node had it before the resync after a crash."},
		{Name: "give-up", Arg: getopt.Required, Help: "Write zeroes over the block at this OFFSET in bytes, if no good disk can read it."}},
	Help: "compare all copies and repair them; exit code 0 is equal or repaired, 1 differences remain, 2 not finished"}

// The exit codes of scrub.
const (
	exitEqual       = 0
	exitDifferent   = 1
	exitNotFinished = 2
)

const blockBytes = 4096

const (
	scrubWaitTimeout = 15 * time.Second // How long the command follows a scrub that cannot go on.
	scrubFirstPoll   = 20 * time.Millisecond
	scrubLongestPoll = 500 * time.Millisecond
)

var scrubModes = verb.Modes{
	"":           {"repair", "keep", "yes", "restart"},
	"if-due":     {"repair", "yes"},
	"status":     {"json"},
	"stop":       {},
	"undo":       {"keep", "id", "yes"},
	"list-saved": {},
	"bring-back": {"keep"},
	"give-up":    {"yes"},
	"offset":     {"keep", "length", "yes"},
}

func (c command) scrub() int {
	mode, err := c.scrubMode()
	if err != nil {
		return c.UsageError(err)
	}
	node, err := c.Node()
	var resources []control.Resource
	if err == nil {
		resources, err = c.resourcesToScrub(mode)
	}
	if err != nil {
		c.Report(err)
		return exitNotFinished
	}
	if c.Has("json") {
		return c.printScrubsAsJSON(resources)
	}
	// Only Ctrl-C stops a scrub. One whose terminal is lost, or whose machine shuts down, has to go on.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	context.AfterFunc(ctx, stop)
	worst := exitEqual
	for i := range resources {
		code, err := (&scrubCall{Call: c.Call, node: node, res: &resources[i]}).run(ctx, mode)
		if err != nil {
			c.Report(fmt.Errorf("%s: %w", resources[i].Name, err))
			code = exitNotFinished
		}
		worst = max(worst, code)
		if ctx.Err() != nil {
			return exitNotFinished
		}
	}
	return worst
}

// scrubMode checks that the options fit together, and returns the one that chooses what is done.
func (c command) scrubMode() (string, error) {
	mode, err := c.Mode(scrubModes)
	if err != nil {
		return "", err
	}
	args := c.Words
	switch isOne := len(args) == 1 && args[0] != "all"; {
	case len(args) == 0 && mode != "status" && mode != "list-saved":
		return "", errors.New("name a resource, or 'all'")
	case len(args) > 1 && slices.Contains(args, "all"):
		return "", errors.New("'all' stands beside other names: leave either out")
	case mode == "offset" && c.First("keep") == "":
		return "", errors.New("--offset is for --keep: name the node whose copy wins, as in '--keep NODE'")
	case !isOne && (mode == "undo" || mode == "give-up" || mode == "bring-back" || c.First("keep") != ""):
		return "", errors.New("--keep, --undo, --bring-back and --give-up are for one resource at a time: name it")
	}
	for _, arg := range args {
		if arg != verb.ResourceOf(arg) && (mode != "give-up" && mode != "bring-back" && mode != "offset" || strings.Contains(arg, ":")) {
			return "", fmt.Errorf("a scrub takes all volumes and all nodes of a resource: write '%s' for '%s'", verb.ResourceOf(arg), arg)
		}
	}
	return mode, nil
}

func (c command) resourcesToScrub(mode string) ([]control.Resource, error) {
	names := c.NamedResources()
	running, err := client.ExamineNamed(names...)
	if errors.Is(err, netlink.ErrNoDaemon) && mode == "if-due" && names == nil {
		return nil, nil // A timer also fires on a node that serves nothing.
	} else if err != nil {
		return nil, fmt.Errorf("ask the daemon: %w", err)
	}
	for _, name := range names {
		if control.FindResource(running, name) == nil {
			return nil, fmt.Errorf("%s is not up on this node: 'urbdadm status' lists the resources that are. Nothing was done", name)
		}
	}
	if len(running) == 0 && mode == "" {
		return nil, errors.New("no resource is up on this node: 'urbdadm up all' brings them up")
	}
	return running, nil
}

// scrubCall is the command for one resource.
type scrubCall struct {
	*verb.Call
	node string // The name of this one.
	res  *control.Resource
}

func (c *scrubCall) run(ctx context.Context, mode string) (code int, err error) {
	switch mode {
	case "status":
		all, err := c.ask(nil)
		if err != nil {
			return 0, err
		}
		return c.printStatus(all), nil
	case "list-saved":
		return exitEqual, c.listSaved()
	case "stop":
		return exitEqual, c.stop()
	case "if-due":
		if isDue, err := c.awaitTurn(ctx); !isDue {
			return exitEqual, err
		}
	}
	o, err := c.options(mode)
	switch {
	case err != nil:
		return 0, err
	case c.DryRun:
		c.say("The daemon would carry out '%s'.", c.commandFor(o))
		return exitEqual, nil
	case o.GiveUp != nil && !c.confirmGivingUp(ctx, *o.GiveUp):
		return exitNotFinished, nil
	}
	return c.beginAndFollow(ctx, o)
}

// ask sends a command to the daemon, or with nil only a question. It returns what the daemon knows afterwards.
func (c *scrubCall) ask(p *genl.ScrubParms) (control.Scrubs, error) {
	daemon, err := netlink.Dial()
	if err != nil {
		return control.Scrubs{}, err
	}
	defer daemon.Close()
	m := genl.NewMessage(genl.CmdGetScrubs, genl.NoMinor, 0)
	m.PutContext(genl.Named(c.res.Name))
	if p != nil {
		m.Command = genl.CmdScrub
		m.Put(p)
	}
	reply, err := daemon.Do(m)
	refused, isRefused := errors.AsType[*netlink.Error](err)
	switch {
	case isRefused && refused.Errno == unix.EPERM:
		return control.Scrubs{}, errors.New("only root may begin or stop a scrub. Repeat the command with sudo")
	case err != nil:
		return control.Scrubs{}, err
	case reply.Code() == genl.ErrResNotKnown:
		return control.Scrubs{}, fmt.Errorf("it is no longer up. Run the command on another node, or after 'urbdadm up %s'", c.res.Name)
	}
	var answer control.Resource
	var said genl.CfgReply
	_, factsErr := reply.Get(&answer.Facts)
	if _, err := reply.Get(&said); err != nil || factsErr != nil {
		return control.Scrubs{}, errors.Join(err, factsErr)
	}
	if !reply.Code().OK() {
		why := strings.Join(said.InfoText, " ") // It names the next step.
		return control.Scrubs{}, errors.New(why)
	}
	return answer.Scrubs(), nil
}

func (c *scrubCall) options(mode string) (o control.ScrubOptions, err error) {
	o.Repair, o.Many = c.Has("repair"), c.Has("yes")
	if name := c.First("keep"); name != "" {
		node, ok := c.nodeNamed(name)
		if !ok {
			return o, fmt.Errorf("'%s' is no node of this resource: 'urbdadm status %s' names the peers, and this node is %s", name, c.res.Name, c.node)
		}
		o.Keep, o.Repair = &node, false
	}
	switch mode {
	case "undo":
		o.Undo, err = c.scrubToUndo()
	case "give-up":
		o.GiveUp, err = c.positionFromOption("give-up")
	case "bring-back":
		return c.blockToBringBack(o.Keep)
	case "offset":
		return c.partToKeep(*o.Keep)
	}
	return o, err
}

func (c *scrubCall) partToKeep(node uint8) (o control.ScrubOptions, _ error) {
	position, err := c.positionFromOption("offset")
	if err != nil {
		return o, err
	}
	length := int64(1)
	if len(c.All("length")) > 0 {
		if length, err = genl.ParseSize(c.First("length"), '1'); err != nil || length <= 0 {
			return o, fmt.Errorf("--length: %q is no size. Write it as 8192 or 64K", c.First("length"))
		}
	}
	return control.ScrubOptions{KeepPart: &control.ScrubKeepPart{ScrubPosition: *position, Bytes: uint64(length), Node: node}}, nil
}

func (c *scrubCall) nodeNamed(name string) (node uint8, ok bool) {
	for _, k := range c.res.Connections {
		if strings.EqualFold(k.Net.Name, name) {
			return uint8(k.PeerNodeID), true
		}
	}
	short, _, _ := strings.Cut(c.node, ".")
	return uint8(c.res.Opts.NodeID), strings.EqualFold(name, c.node) || strings.EqualFold(name, short)
}

func (c *scrubCall) scrubToUndo() (uint64, error) {
	if text := c.First("id"); text != "" {
		id, err := strconv.ParseUint(text, 10, 64)
		if err != nil || id == 0 {
			return 0, fmt.Errorf("'%s' is no ID of a scrub: 'urbdadm scrub %s --list-saved' lists them", text, c.res.Name)
		}
		return id, nil
	}
	if last := c.res.Scrubs().LastSaved(); last.ID != 0 {
		return last.ID, nil
	}
	return 0, fmt.Errorf("no scrub is known to have overwritten a block. 'urbdadm scrub %s --list-saved' lists what this node has saved", c.res.Name)
}

// positionFromOption returns the volume and the offset that an option names.
func (c *scrubCall) positionFromOption(option string) (*control.ScrubPosition, error) {
	offset, err := strconv.ParseUint(c.First(option), 10, 64)
	if err != nil {
		return nil, fmt.Errorf("'%s' is no offset. Give it in bytes, as 'urbdadm health' prints it", c.First(option))
	}
	_, volume, isNamed := strings.Cut(c.Words[0], "/")
	for _, d := range c.res.Devices {
		if strconv.Itoa(int(d.Volume)) == volume || !isNamed && len(c.res.Devices) == 1 {
			return &control.ScrubPosition{Volume: d.Volume, Offset: offset}, nil
		}
	}
	return nil, fmt.Errorf("name one of its volumes, as in: urbdadm scrub %s/VOLUME --%s %d", c.res.Name, option, offset)
}

// isAtShell reports whether a person has typed the command, and can be asked.
func (c *scrubCall) isAtShell() bool { return terminal.Is(c.Err) && terminal.Typed(c.In) }

// confirmGivingUp asks only a person.
func (c *scrubCall) confirmGivingUp(ctx context.Context, p control.ScrubPosition) bool {
	if c.Has("yes") || !c.isAtShell() {
		return true
	}
	terminal.Labelled(c.Err, "warning", fmt.Sprintf("What no good disk can read of the block %s is overwritten with zeroes on all disks. "+
		"The file that has this block is damaged then, and reads of it no longer fail. A disk that is away or Inconsistent may still have the data: see 'urbdadm health'.", c.describePosition(p)))
	if !c.IsYes(ctx, "Give the block up?") {
		fmt.Fprintln(c.Err, "Nothing was changed. --yes skips this question.")
		return false
	}
	return true
}

func (c *scrubCall) stop() error {
	all, err := c.ask(nil)
	switch {
	case err != nil:
	case !all.Latest.IsActive() && !all.OneOff.IsActive():
		c.say("No scrub is under way.")
	case c.DryRun:
		c.say("The scrub would be stopped.")
	default:
		if all, err = c.ask(&genl.ScrubParms{Stop: true}); err == nil {
			c.printStatus(all)
		}
	}
	return err
}

// awaitTurn reports whether a scrub is due. If one is, it first waits until no other resource of this node is being
// scrubbed, because they may share their disks. The timers of the other nodes may be quicker meanwhile.
func (c *scrubCall) awaitTurn(ctx context.Context) (isDue bool, err error) {
	for said := false; ; said = true {
		all, err := c.ask(nil)
		if err != nil {
			return false, err
		}
		if all.Latest.IsActive() {
			c.say("A scrub is under way on %s.", c.name(all.Latest.Node))
			return false, nil
		}
		// A date in the future comes from a wrong clock, and must not put scrubs off for years.
		if last := all.Complete; last != nil && time.Since(time.Unix(last.Ended, 0)).Abs() < control.ScrubInterval {
			c.say("No scrub is due: the last one ended at %s.", prose.Date(last.Ended))
			return false, nil
		}
		others, err := client.ExamineNamed()
		if err != nil {
			return false, err
		}
		i := slices.IndexFunc(others, func(r control.Resource) bool {
			s := r.Scrubs().Latest
			return s != nil && s.State == control.ScrubRunning
		})
		if i < 0 {
			return true, nil
		}
		if !said {
			c.say("Waiting for the scrub of %s.", others[i].Name)
		}
		if _, _, err := (&scrubCall{Call: c.Call, node: c.node, res: &others[i]}).follow(ctx, false); ctx.Err() != nil {
			return false, errors.Join(err, ctx.Err())
		}
	}
}

func (c *scrubCall) beginAndFollow(ctx context.Context, o control.ScrubOptions) (int, error) {
	isOneOff := o.IsOneOff()
	for anew := c.Has("restart"); ; anew, o.Many = false, true {
		before, err := c.ask(nil)
		if err != nil {
			return 0, err
		}
		options, _ := jsonform.Marshal(o) // It has only numbers and flags.
		all, err := c.ask(&genl.ScrubParms{Anew: anew, Options: string(options)})
		if err != nil {
			return 0, err
		}
		isOurs := isOneOff || !before.Latest.IsActive()
		if !isOneOff {
			c.printBeginning(before.Latest, all.Latest)
		}
		s, isOver, err := c.follow(ctx, isOneOff)
		switch {
		case err != nil:
			return 0, err
		case !isOver && isOurs:
			return exitNotFinished, c.stop()
		case !isOver:
			c.say("The scrub goes on. 'urbdadm scrub %s --stop' stops it.", c.res.Name)
			return exitNotFinished, nil
		case isOneOff:
			return c.printOneOff(s), nil
		}
		code := c.printScrub(s)
		if s.State != control.ScrubAsking || !c.isAtShell() || !c.IsYes(ctx, "Repair all the same?") {
			return code, nil
		}
	}
}

// follow shows the progress of the latest scrub or one-off job until it ends or has waited for long. isOver is false after Ctrl-C.
func (c *scrubCall) follow(ctx context.Context, isOneOff bool) (s *control.Scrub, isOver bool, err error) {
	bar := progressBar{line: terminal.NewLine(c.Err)}
	defer bar.line.Set("")
	for poll, seenRunning := scrubFirstPoll, time.Now(); ; poll = min(poll*5/4, scrubLongestPoll) {
		all, err := c.ask(nil)
		s = all.Latest
		if isOneOff {
			s = all.OneOff
		}
		if s != nil && s.State == control.ScrubRunning {
			seenRunning = time.Now()
		}
		// After a restart the daemon knows the resource and its scrub again only a moment later.
		switch isLate := time.Since(seenRunning) > scrubWaitTimeout; {
		case s == nil && isLate && err == nil:
			return nil, true, errors.New("this node no longer knows of the scrub. Check it with 'urbdadm health'")
		case s == nil && isLate:
			return nil, true, err
		case s == nil:
		case isLate || !s.IsActive():
			return s, true, nil
		default:
			bar.show(c.res.Name, s)
		}
		if pause.For(ctx, poll) != nil {
			return s, false, nil
		}
	}
}
