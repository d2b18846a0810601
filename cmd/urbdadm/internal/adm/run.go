package adm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/verb"
)

// This file runs calls (call.go) of the lower tools, urbdsetup and urbdmeta, and of handlers. do runs one call with its
// timeout and its fallback. runStaged runs the plans of up and adjust stage by stage, and undoes the steps of a
// resource after a failure. The end of the file builds the calls and the environment of handlers.

// Exit codes of drbdadm.
const (
	exitUsage   = verb.ExitFailed
	exitConfig  = 10
	exitExecute = verb.ExitExecute
)

// defaultTimeouts are how long calls may take, in seconds, unless the global section says otherwise.
var defaultTimeouts = [...]int{short: 5, medium: 121, long: 600}

func (a *app) timeout(p timeoutClass) time.Duration {
	if p == forever {
		return 0
	}
	seconds := defaultTimeouts[p]
	if a.conf != nil { // Some commands run without a configuration.
		if g := a.conf.Tree.Global; g != nil && g.CmdTimeout[p] >= 0 {
			seconds = g.CmdTimeout[p]
		}
	}
	return time.Duration(seconds) * time.Second
}

// argv is the command line of c as it is printed, and the program behind it.
func (a *app) argv(c *call) (argv []string, path string) {
	tool := program{shell.Path, shell.Path}
	switch c.tool {
	case toolSetup:
		tool = a.setup
	case toolMeta:
		tool = a.meta
		if c.volume != nil {
			c.args[1], c.volume = formatOf(c.volume), nil
		}
	case toolShell:
		return append([]string{tool.shown, "-c"}, c.args...), tool.path
	}
	return append([]string{tool.shown}, c.args...), tool.path
}

// text is c as messages name it.
func (a *app) text(c *call) string {
	argv, _ := a.argv(c)
	return line(masked(argv))
}

// do runs c, or prints it in a dry run, and returns the exit code. If c fails and has a fallback (orElse), do runs
// that. The error of the first call is then shown only if the fallback fails too.
func (a *app) do(c *call) int {
	if a.opts.dryRun {
		a.show(c)
		return 0
	}
	if a.opts.verbose > 0 {
		fmt.Fprintln(a.stdout, a.text(c))
	}
	if c.tool == toolSetup && strings.HasPrefix(c.name, "wait-") {
		a.awaitUnit(c)
	}
	code := a.exec(c)
	answered := code < exitExecute
	switch {
	case code == 0 || c.ignore:
		return 0
	case len(c.orElse) > 0 && !slices.Contains(c.final, code):
		for _, other := range c.orElse {
			if answered && c.said.Len() > 0 && !c.hideElse {
				other.env = append(other.env, "URBD_DAEMON_REFUSED=1") // urbdmeta then leaves the advice to the daemon.
			}
		}
		second := a.doAll(c.orElse)
		if second != 0 && answered && c.said.Len() > 0 && !c.hideElse {
			fmt.Fprintf(a.stderr, "The daemon was asked first, and said:\n%s", c.said.String())
		}
		if second != 0 && c.bothFailed != nil {
			return c.bothFailed(code, second)
		}
		return second
	}
	if len(c.orElse) > 0 {
		fmt.Fprint(a.stderr, c.said.String())
	}
	a.explain(c, code)
	return code
}

func (a *app) doAll(calls []*call) int {
	code := 0
	for _, c := range calls {
		code = max(code, a.do(c))
	}
	return code
}

// show prints c and its fallback, for a dry run.
func (a *app) show(c *call) {
	a.printLine(c)
	if c.hideElse {
		return
	}
	for _, other := range c.orElse {
		a.show(other)
	}
}

// printLine prints c so that it can be run by hand. Like DRBD's tool, it includes the shared secret.
func (a *app) printLine(c *call) {
	argv, _ := a.argv(c)
	fmt.Fprintln(a.stdout, line(argv))
}

// exec runs the child of c with our own standard streams.
func (a *app) exec(c *call) int { return a.child(c, a.stdout) }

// child runs c in a child process, with its output going to out. It returns the child's exit code, or exitExecute if
// the child could not be run or has timed out. With many targets, one process serves many calls (series.go).
func (a *app) child(c *call, out io.Writer) int {
	ctx, cancel := context.Background(), context.CancelFunc(func() {})
	limit := a.timeout(c.timeoutClass)
	if limit > 0 {
		ctx, cancel = context.WithTimeout(ctx, limit)
	}
	defer cancel()
	argv, path := a.argv(c)
	args, env := argv[1:], []string(nil)
	if c.tool == toolSetup && a.opts.setup == "" {
		// The secret is moved from the command line to the environment, which only our own urbdsetup reads.
		args, env = withoutSecret(args)
	}
	if c.tool == toolShell {
		args, env = shell.Call(c.args[0])
	}
	if c.tool == toolSetup {
		env = append(env, "URBD_OPTIONS_CHECKED=1") // We have warned of options without effect already.
	}
	env = slices.Concat(env, a.volumeOf(c), a.nameForMeta(c))
	a.offerChecksums(ctx, c)
	errs := a.stderr
	switch {
	case len(c.orElse) > 0: // The errors are held back, and matter only if the fallback fails too.
		c.said = &bytes.Buffer{}
		errs = c.said
	case c.ignore && c.tool == toolMeta:
		errs = nil // The next call fails for the same reason.
	}
	if t := a.server(c, path); t != nil {
		code, err := a.serve(ctx, t, path, args, slices.Concat(c.env, env), out, errs)
		if err == nil {
			return code
		}
		c.hasTimedOut = ctx.Err() != nil
		return a.exitCode(err, c.hasTimedOut, masked(argv), limit)
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.stdin, out, errs
	cmd.Env = slices.Concat(os.Environ(), c.env, env)
	err := cmd.Run()
	c.hasTimedOut = err != nil && ctx.Err() != nil
	return a.exitCode(err, c.hasTimedOut, masked(argv), limit)
}

// exitCode returns the exit code of a child, and prints a message if the child could not do that itself.
func (a *app) exitCode(err error, late bool, argv []string, limit time.Duration) int {
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
		return 0
	case late:
		fmt.Fprintf(a.stderr, "Command '%s' did not terminate within %d seconds\n", line(argv), int(limit.Seconds()))
		a.advise("The daemon may still carry the command out. See what it waits for with 'urbdadm health' before you repeat it. The options cmd-timeout-* of the section 'global' set the limits.")
		return exitExecute
	case hasExited:
		if s, ok := exit.Sys().(syscall.WaitStatus); ok && s.Signaled() {
			fmt.Fprintf(a.stderr, "Command '%s' was ended by %v\n", line(argv), s.Signal())
			a.advise("See how far it got with 'urbdadm health', and repeat the command.")
			return exitExecute
		}
		return exit.ExitCode()
	}
	fmt.Fprintf(a.stderr, "Can not exec %s: %v\n", argv[0], err)
	a.advise("Install urbdsetup and urbdmeta in the same folder as urbdadm, or in PATH.")
	return exitExecute
}

// explainDown prints a hint if c has failed because its resource is not up. If the call names the resource, urbdsetup
// has printed that hint itself, except for role and cstate.
func (a *app) explainDown(cmd *command, c *call, code int) {
	if code != exitConfig || c.tool != toolSetup || cmd.name == "new-resource" || c.args[1] == c.res && c.name != "role" && c.name != "cstate" {
		return
	}
	if !a.serverKnows(c.res) {
		fmt.Fprintf(a.stderr, "%s is not up: '%s up %s' brings it up.\n", c.res, a.name, c.res)
	}
}

// explain comments on a failure, unless the command is a question to which the
// failure is the answer.
func (a *app) explain(c *call, code int) {
	switch c.name {
	case "cstate", "dstate", "role":
		return
	}
	fmt.Fprintf(a.stderr, "Command '%s' terminated with exit code %d\n", a.text(c), code)
	a.advise(a.adviceOnQuestion(c, code))
}

// shellVariable prints what --sh-varname asks for.
func (a *app) shellVariable(t target) {
	if a.opts.shVarname != "" {
		fmt.Fprintf(a.stdout, "%s=%s\n", a.opts.shVarname, t.res.Name)
	}
}

// runStaged plans a command for all targets, and runs the stages. A resource whose plan is refused stays unchanged, and
// a resource whose step fails is rolled back. The other resources go on.
//
// adjust-with-progress is for the boot: it rolls nothing back, and gives a resource up only after a failure that its
// later stages depend on.
func (a *app) runStaged(cmd *command, targets []target) (code int) {
	locked, unlock := a.lockResources(targets)
	defer unlock()
	s := &stages{}
	for _, t := range targets {
		if err := cmd.queue(a, t, s); err != nil {
			plan, refused := errors.AsType[refusedPlan](err)
			if !refused {
				return a.refuse(exitConfig, err, checkDaemon)
			}
			fmt.Fprintln(a.stderr, err) // The error includes the advice to the user.
			code = max(code, plan.exit)
		}
	}
	atBoot := cmd.name == "adjust-with-progress"
	failed := a.runStages(s, atBoot)
	var done []*plan
	for _, p := range s.plans {
		name := p.t.res.Name
		switch {
		case failed[name] == 0:
			done = append(done, p)
			continue
		case failed[name] < exitExecute && locked[name] && !atBoot && p.canBeUndone():
			a.undo(name, p.before)
		}
		delete(failed, name) // Several targets may be parts of one resource.
		code = max(code, exitUsage)
	}
	return max(code, a.dismissFormerPeers(done))
}

// runStages returns the exit code of each resource that had a failure.
func (a *app) runStages(s *stages, atBoot bool) (failed map[string]int) {
	progress := newProgress(a, atBoot)
	defer progress.end()
	failed = map[string]int{}
	skipped := map[string]bool{}
	for at := range numStages {
		progress.stage(at, s.calls[at])
		for _, c := range s.calls[at] {
			if skipped[c.res] {
				progress.skip(c.res)
				continue
			}
			c.begun = true
			code := a.do(c)
			if code == 0 {
				continue
			}
			failed[c.res] = code
			progress.fail(c, code)
			if at.fatal() {
				fmt.Fprintf(a.stderr, "%s: skipped due to earlier error\n", c.res)
			}
			skipped[c.res] = at.fatal() || !atBoot && !independent(at)
		}
		for res, code := range failed {
			if !atBoot && code >= exitExecute { // The daemon is not there, or hangs.
				return giveUp(s, failed, code)
			}
			skipped[res] = skipped[res] || !atBoot
		}
	}
	return failed
}

// independent reports whether the remaining calls of a resource in this stage are still tried after a failure. One bad
// disk, for example, should not keep the disks of the other volumes from being attached.
func independent(at stage) bool { return at == stageDisk || at == stageNetConnect }

// giveUp marks all resources as failed.
func giveUp(s *stages, failed map[string]int, code int) map[string]int {
	for _, p := range s.plans {
		failed[p.t.res.Name] = code
	}
	return failed
}

// progress prints the steps of adjust-with-progress.
type progress struct {
	on  bool
	out io.Writer
}

func newProgress(a *app, wanted bool) *progress {
	p := &progress{on: wanted && !a.opts.dryRun && a.opts.verbose == 0, out: a.stdout}
	p.print("[")
	return p
}

func (p *progress) print(format string, args ...any) {
	if p.on {
		fmt.Fprintf(p.out, format, args...)
	}
}

func (p *progress) stage(at stage, calls []*call) {
	if len(calls) == 0 {
		return
	}
	p.print("\n%15s:", stageLabel[at])
	seen := map[string]bool{}
	for _, c := range calls {
		if !seen[c.res] {
			seen[c.res] = true
			p.print(" %s", c.res)
		}
	}
}

func (p *progress) fail(c *call, code int) { p.print(" %s:failed(%s:%d)", c.res, c.name, code) }

func (p *progress) skip(res string) { p.print(" [skipped:%s]", res) }

func (p *progress) end() { p.print("\n]\n") }

// handlerCalls composes the run of a handler that the configuration names.
func handlerCalls(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		program, set := handlerOf(t.res, name)
		if !set {
			return nil
		}
		return []*call{handlerCall(name, t.res.Name, program, a.configuredEnv(t))}
	}
}

// handlerOf returns the command line of a handler of a resource.
func handlerOf(res *config.Resource, name string) (program string, set bool) {
	program, set = res.Handlers.Get(config.Find(config.SectionHandlers, name))
	if name == "fence-peer" && !set {
		return res.Handlers.Get(config.Find(config.SectionHandlers, "outdate-peer"))
	}
	return program, set
}

// handlerCall returns the run of a handler's program. Variables that the daemon has put into the environment win over
// env.
func handlerCall(name, resource, program string, env []string) *call {
	env = slices.DeleteFunc(slices.Clone(env), func(e string) bool {
		variable, _, _ := strings.Cut(e, "=")
		_, given := os.LookupEnv(variable)
		return given
	})
	return &call{tool: toolShell, name: name, res: resource, timeoutClass: forever, args: []string{program}, env: env}
}

// configuredEnv describes t to a handler.
func (a *app) configuredEnv(t target) []string {
	var minors, disks, volumes []string
	for _, v := range t.host.Volumes {
		minors = append(minors, itoa(v.Minor))
		volumes = append(volumes, itoa(v.VNR))
		disks = append(disks, v.Disk)
	}
	env := []string{
		"DRBD_RESOURCE=" + t.res.Name,
		"DRBD_CONF=" + a.conf.Tree.File,
		"DRBD_MY_NODE_ID=" + itoa(t.host.NodeID),
		"DRBD_MINOR=" + strings.Join(minors, " "),
		"DRBD_VOLUME=" + strings.Join(volumes, " "),
		"DRBD_LL_DISK=" + strings.Join(disks, " "),
	}
	for _, h := range t.res.Hosts {
		env = append(env, "DRBD_NODE_ID_"+itoa(h.NodeID)+"="+h.Name)
	}
	if links := t.local.links(); len(links) == 1 && len(links[0].Paths) > 0 {
		there := links[0].Paths[0].Remote(links[0].Side)
		env = append(env, "DRBD_PEER="+links[0].Peer.Name, "DRBD_PEERS="+links[0].Peer.Name,
			"DRBD_PEER_NODE_ID="+peerID(links[0]), "DRBD_PEER_AF="+there.Family, "DRBD_PEER_ADDRESS="+there.Addr)
	}
	return env
}
