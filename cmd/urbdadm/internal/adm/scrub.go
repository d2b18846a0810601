package adm

import (
	"bufio"
	"context"
	"encoding/json"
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
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// This file has the command scrub. The daemons do the work, and the command follows it. scrubreport.go has its texts.

func init() {
	addCommand(command{name: "scrub", scope: scopeResource, noConfig: true, usage: "{all|RESOURCE...}", run: (*app).scrub, example: "scrub r0 --repair",
		extra: []cmdOption{
			{name: "repair", arg: getopt.None, help: "Overwrite the copies that a majority of all disks outvotes, after saving them."},
			{name: "keep", arg: getopt.Required, help: "Where the copies differ, take that of this NODE, and save the others. With --undo, bring back this node's copy."},
			{name: "yes", arg: getopt.None, help: "Do not ask, however many blocks differ."},
			{name: "restart", arg: getopt.None, help: "Begin at the start, and not where the last scrub was stopped."},
			{name: "if-due", arg: getopt.None, help: "Do nothing if a scrub is under way or has ended within 14 days. This is for a timer."},
			{name: "status", arg: getopt.None, help: "Show the present and the last scrub, and begin none."},
			{name: "json", arg: getopt.Optional, help: "With --status, print JSON."},
			{name: "stop", arg: getopt.None, help: "Stop the scrub. The next one goes on at the same place."},
			{name: "undo", arg: getopt.None, help: "Write back the blocks that the last repair has saved, unless they have been written since."},
			{name: "id", arg: getopt.Required, help: "With --undo, take back the scrub with this ID, and not the last one."},
			{name: "list-saved", arg: getopt.None, help: "List the repairs whose blocks this node has saved. With --verbose, list the blocks."},
			{name: "give-up", arg: getopt.Required, help: "Write zeroes over the block at this OFFSET in bytes, if no good disk can read it."}},
		help: "compare all copies and mend them; exit code 0 is equal or mended, 1 differences remain, 2 not finished"})
}

// The exit codes of scrub.
const (
	exitEqual       = 0
	exitDifferent   = 1
	exitNotFinished = 2
)

const (
	scrubPatience    = 15 * time.Second // For how long the command follows a scrub that cannot go on.
	scrubFirstPoll   = 20 * time.Millisecond
	scrubLongestPoll = 500 * time.Millisecond
)

// scrubModes are the options that choose what the command does, each with the options that it takes beside.
var scrubModes = map[string][]string{
	"":           {"repair", "keep", "yes", "restart"},
	"if-due":     {"repair", "yes"},
	"status":     {"json"},
	"stop":       {},
	"undo":       {"keep", "id", "yes"},
	"list-saved": {},
	"give-up":    {"yes"},
}

func (a *app) scrub([]target) int {
	mode, err := a.scrubMode()
	if err != nil {
		return a.usageError(err, "scrub")
	}
	resources, err := a.resourcesToScrub(mode)
	if err != nil {
		a.report(err)
		return exitNotFinished
	}
	if a.has("json") {
		return a.printScrubsAsJSON(resources)
	}
	// Only Ctrl-C stops a scrub. One whose terminal is lost, or whose machine shuts down, has to go on.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	context.AfterFunc(ctx, stop)
	worst := exitEqual
	for i := range resources {
		code, err := (&scrubCall{a: a, res: &resources[i]}).run(ctx, mode)
		if err != nil {
			a.report(fmt.Errorf("%s: %w", resources[i].Name, err))
			code = exitNotFinished
		}
		if worst = max(worst, code); ctx.Err() != nil {
			return exitNotFinished
		}
	}
	return worst
}

// scrubMode checks that the options fit together, and returns the one that chooses what is done.
func (a *app) scrubMode() (mode string, _ error) {
	for _, p := range a.opts.passOn {
		if _, isMode := scrubModes[p.name]; isMode {
			mode = p.name
		}
	}
	for _, p := range a.opts.passOn {
		switch {
		case p.name == mode || slices.Contains(scrubModes[mode], p.name):
		case mode == "":
			return "", failure("--%s needs %s: add that, or leave it out", p.name, map[string]string{"json": "--status", "id": "--undo"}[p.name])
		default:
			return "", failure("--%s does not go with --%s: leave one of them out", p.name, mode)
		}
	}
	args := a.opts.targets
	switch isOne := len(args) == 1 && args[0] != "all"; {
	case len(args) == 0 && mode != "status" && mode != "list-saved":
		return "", failure("name a resource, or 'all'")
	case len(args) > 1 && slices.Contains(args, "all"):
		return "", failure("'all' stands beside other names: leave either out")
	case !isOne && (mode == "undo" || mode == "give-up" || a.option("keep") != ""):
		return "", failure("--keep, --undo and --give-up are for one resource at a time: name it")
	}
	for _, arg := range args {
		if arg != resourceOf(arg) && (mode != "give-up" || strings.Contains(arg, ":")) {
			return "", failure("a scrub takes all volumes and all nodes of a resource: write '%s' for '%s'", resourceOf(arg), arg)
		}
	}
	return mode, nil
}

func (a *app) resourcesToScrub(mode string) ([]control.Resource, error) {
	if err := a.findNode(); err != nil {
		return nil, err
	}
	names := a.namedResources()
	running, err := examine(names)
	if errors.Is(err, netlink.ErrNoDaemon) && mode == "if-due" && names == nil {
		return nil, nil // A timer also fires on a node that serves nothing.
	} else if err != nil {
		return nil, fmt.Errorf("ask the daemon: %w", err)
	}
	for _, name := range names {
		if control.FindResource(running, name) == nil {
			return nil, failure("%s is not up on this node: 'urbdadm status' lists the resources that are. Nothing was done", name)
		}
	}
	if len(running) == 0 && mode == "" {
		return nil, failure("no resource is up on this node: 'urbdadm up all' brings them up")
	}
	return running, nil
}

// scrubCall is the command for one resource.
type scrubCall struct {
	a   *app
	res *control.Resource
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
	case c.a.opts.dryRun:
		c.say("The daemon would carry out '%s'.", c.commandFor(o))
		return exitEqual, nil
	case o.GiveUp != nil && !c.confirmGivingUp(ctx, *o.GiveUp):
		return exitNotFinished, nil
	}
	return c.beginAndFollow(ctx, o)
}

// ask sends a command to the daemon, or with nil only a question. It returns what the daemon knows afterwards.
func (c *scrubCall) ask(p *genl.ScrubParms) (control.Scrubs, error) {
	client, err := netlink.Dial()
	if err != nil {
		return control.Scrubs{}, err
	}
	defer client.Close()
	m := genl.NewMessage(genl.CmdGetScrubs, genl.NoMinor, 0)
	m.PutContext(genl.Named(c.res.Name))
	if p != nil {
		m.Command = genl.CmdScrub
		m.Put(p)
	}
	reply, err := client.Do(m)
	refused, isRefused := errors.AsType[*netlink.Error](err)
	switch {
	case isRefused && refused.Errno == unix.EOPNOTSUPP:
		return control.Scrubs{}, failure("the daemon of this node is older than 0.4, and knows no scrubs. Run 'urbd upgrade'")
	case isRefused && refused.Errno == unix.EPERM:
		return control.Scrubs{}, failure("only root may begin or stop a scrub. Repeat the command with sudo")
	case err != nil:
		return control.Scrubs{}, err
	case reply.Code() == genl.ErrResNotKnown:
		return control.Scrubs{}, failure("it is no longer up. Run the command on another node, or after 'urbdadm up %s'", c.res.Name)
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
	o.Repair, o.Many = c.a.has("repair"), c.a.has("yes")
	if name := c.a.option("keep"); name != "" {
		node, ok := c.nodeNamed(name)
		if !ok {
			return o, failure("'%s' is no node of this resource: 'urbdadm status %s' names the peers, and this node is %s", name, c.res.Name, c.a.node)
		}
		o.Keep, o.Repair = &node, false
	}
	switch mode {
	case "undo":
		o.Undo, err = c.scrubToUndo()
	case "give-up":
		o.GiveUp, err = c.placeToGiveUp()
	}
	return o, err
}

func (c *scrubCall) nodeNamed(name string) (node uint8, ok bool) {
	for _, k := range c.res.Connections {
		if strings.EqualFold(k.Net.Name, name) {
			return uint8(k.PeerNodeID), true
		}
	}
	short, _, _ := strings.Cut(c.a.node, ".")
	return uint8(c.res.Opts.NodeID), strings.EqualFold(name, c.a.node) || strings.EqualFold(name, short)
}

func (c *scrubCall) scrubToUndo() (uint64, error) {
	if text := c.a.option("id"); text != "" {
		id, err := strconv.ParseUint(text, 10, 64)
		if err != nil || id == 0 {
			return 0, failure("'%s' is no ID of a scrub: 'urbdadm scrub %s --list-saved' lists them", text, c.res.Name)
		}
		return id, nil
	}
	if last := c.res.Scrubs().Latest; last != nil && last.Saved.ID != 0 {
		return last.Saved.ID, nil
	}
	return 0, failure("no scrub is known to have overwritten a block. 'urbdadm scrub %s --list-saved' lists what this node has saved", c.res.Name)
}

func (c *scrubCall) placeToGiveUp() (*control.ScrubPlace, error) {
	offset, err := strconv.ParseUint(c.a.option("give-up"), 10, 64)
	if err != nil {
		return nil, failure("'%s' is no offset. Give it in bytes, as 'urbdadm health' prints it", c.a.option("give-up"))
	}
	_, volume, isNamed := strings.Cut(c.a.opts.targets[0], "/")
	for _, d := range c.res.Devices {
		if itoa(int(d.Volume)) == volume || !isNamed && len(c.res.Devices) == 1 {
			return &control.ScrubPlace{Volume: d.Volume, Offset: offset}, nil
		}
	}
	return nil, failure("name one of its volumes, as in: urbdadm scrub %s/VOLUME --give-up %d", c.res.Name, offset)
}

// isAtShell reports whether a person has typed the command, and can be asked.
func (c *scrubCall) isAtShell() bool { return terminal.Is(c.a.stderr) && terminal.Typed(c.a.stdin) }

func (a *app) isYes(ctx context.Context, question string) bool {
	fmt.Fprintf(a.stderr, "%s [yes/No] ", question)
	replies := make(chan string, 1)
	go func() {
		reply, _ := bufio.NewReader(a.stdin).ReadString('\n') // The end of the input is a no.
		replies <- strings.ToLower(strings.TrimSpace(reply))
	}()
	select {
	case reply := <-replies:
		return reply == "yes" || reply == "y"
	case <-ctx.Done():
		return false
	}
}

// confirmGivingUp asks only a person, as confirmHarm does.
func (c *scrubCall) confirmGivingUp(ctx context.Context, p control.ScrubPlace) bool {
	if c.a.has("yes") || !c.isAtShell() {
		return true
	}
	labelled(c.a.stderr, "warning", fmt.Sprintf("What no good disk can read of the block %s is overwritten with zeroes on all disks. "+
		"The file that has this block is damaged then, and reads of it no longer fail. A disk that is away or Inconsistent may still have the data.", c.place(p)))
	if !c.a.isYes(ctx, "Give the block up?") {
		fmt.Fprintln(c.a.stderr, "Nothing was changed. --yes skips this question.")
		return false
	}
	return true
}

func (c *scrubCall) stop() error {
	all, err := c.ask(nil)
	switch {
	case err != nil:
	case !all.Latest.IsActive() && !all.Errand.IsActive():
		c.say("No scrub is under way.")
	case c.a.opts.dryRun:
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
			c.say("No scrub is due: the last one ended at %s.", dateOf(last.Ended))
			return false, nil
		}
		others, err := examine(nil)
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
		if _, _, err := (&scrubCall{a: c.a, res: &others[i]}).follow(ctx, false); ctx.Err() != nil {
			return false, errors.Join(err, ctx.Err())
		}
	}
}

func (c *scrubCall) beginAndFollow(ctx context.Context, o control.ScrubOptions) (int, error) {
	isErrand := o.Undo != 0 || o.GiveUp != nil
	for anew := c.a.has("restart"); ; anew, o.Many = false, true {
		before, err := c.ask(nil)
		if err != nil {
			return 0, err
		}
		options, _ := json.Marshal(o) // It has only numbers and flags.
		all, err := c.ask(&genl.ScrubParms{Anew: anew, Options: string(options)})
		if err != nil {
			return 0, err
		}
		isOurs := isErrand || !before.Latest.IsActive()
		if !isErrand {
			c.printBeginning(before.Latest, all.Latest)
		}
		s, isOver, err := c.follow(ctx, isErrand)
		switch {
		case err != nil:
			return 0, err
		case !isOver && isOurs:
			return exitNotFinished, c.stop()
		case !isOver:
			c.say("The scrub goes on. 'urbdadm scrub %s --stop' stops it.", c.res.Name)
			return exitNotFinished, nil
		case isErrand:
			return c.printErrand(s), nil
		}
		code := c.printScrub(s)
		if s.State != control.ScrubAsking || !c.isAtShell() || !c.a.isYes(ctx, "Repair all the same?") {
			return code, nil
		}
	}
}

// follow shows the progress of the latest scrub or errand until it ends or has waited for long. isOver is false after Ctrl-C.
func (c *scrubCall) follow(ctx context.Context, isErrand bool) (s *control.Scrub, isOver bool, err error) {
	bar := progressBar{line: terminal.NewLine(c.a.stderr)}
	defer bar.line.Set("")
	for poll, seenRunning := scrubFirstPoll, time.Now(); ; poll = min(poll*5/4, scrubLongestPoll) {
		all, err := c.ask(nil)
		if s = all.Latest; isErrand {
			s = all.Errand
		}
		if s != nil && s.State == control.ScrubRunning {
			seenRunning = time.Now()
		}
		// After a restart the daemon knows the resource and its scrub again only a moment later.
		switch isLate := time.Since(seenRunning) > scrubPatience; {
		case s == nil && isLate && err == nil:
			return nil, true, failure("this node no longer knows of the scrub. Check it with 'urbdadm health'")
		case s == nil && isLate:
			return nil, true, err
		case s == nil:
		case isLate || !s.IsActive():
			return s, true, nil
		default:
			bar.show(c.res.Name, s)
		}
		select {
		case <-time.After(poll):
		case <-ctx.Done():
			return s, false, nil
		}
	}
}
