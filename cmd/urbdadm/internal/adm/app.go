package adm

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/config/nbdconf"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/ondisk/nohandler"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/transport/ktls"
)

// This file has the course of one run of urbdadm. main parses the command line, dispatch finds the command and loads
// the configuration, and runCommand turns the arguments into targets, checks them, and runs the command. A target is a
// resource, or a volume or a connection of one. The work itself is done by the "lower tools", urbdsetup and urbdmeta,
// which run as child processes.

// app is one run of urbdadm.
type app struct {
	name           string // The name by which the program was called: urbdadm or drbdadm.
	opts           *options
	conf           *config.Resources
	lacksConfig    bool                      // The configuration cannot be read, and conf is empty.
	node           string                    // This machine's host name.
	isLocal        func(config.Address) bool // It reports whether this machine has an address.
	setup, meta    program
	stdin          io.Reader
	stdout, stderr io.Writer
	many           bool           // The command has so many targets that its calls share processes (series.go).
	servers        servers        // Those shared processes.
	sources        nohandler.Note // What the configuration was read from.
}

// Main runs urbdadm and returns its exit code.
func Main(args []string) int {
	a := &app{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr}
	return a.main(args)
}

func (a *app) main(args []string) int {
	a.name = filepath.Base(args[0])
	a.isLocal = interfaces()
	opts, err := parseArgs(args[1:])
	a.opts = opts
	if err != nil {
		return a.usageError(err, opts.command)
	}
	a.findTools(args[0])
	defer func() { a.servers.end() }()
	return a.dispatch()
}

// usageError prints what is wrong with a command line.
func (a *app) usageError(err error, command string) int {
	hint := "help"
	if command != "" {
		hint += " " + command
	}
	fmt.Fprintf(a.stderr, "%s: %v\n", a.name, err)
	a.advise(nextStep(err, ""))
	a.advise(verb.NothingDone)
	fmt.Fprintf(a.stderr, "try '%s %s'\n", a.name, hint)
	if cmd := findCommand(command); cmd != nil && cmd.usageCode != 0 {
		return cmd.usageCode
	}
	return exitUsage
}

// program is a lower tool: how it is printed and what is executed.
type program struct{ shown, path string }

// findTools locates the lower tools. If the program was called as drbdadm, it prefers the names drbdsetup and drbdmeta.
func (a *app) findTools(argv0 string) {
	prefix := "urbd"
	if strings.HasPrefix(a.name, "drbd") {
		prefix = "drbd"
	}
	a.setup = findTool(argv0, prefix+"setup", "urbdsetup", a.opts.setup)
	a.meta = findTool(argv0, prefix+"meta", "urbdmeta", a.opts.meta)
}

// findTool looks for the tool called name: beside the path by which we were called, then beside our executable, and
// then in PATH. Beside our executable, urbd's own name for the tool is accepted too. A path that the user has given
// overrides all that. The tool is printed with its directory only if we were called with ours.
func findTool(argv0, name, own, given string) program {
	if given != "" {
		return program{given, given}
	}
	if slash := strings.LastIndexByte(argv0, '/'); slash >= 0 {
		if beside := argv0[:slash+1] + name; executable(beside) { // filepath.Join would drop a leading "./".
			return program{beside, beside}
		}
	}
	if exe, err := os.Executable(); err == nil {
		for _, n := range []string{name, own} {
			if beside := filepath.Join(filepath.Dir(exe), n); executable(beside) {
				return program{name, beside}
			}
		}
	}
	return program{name, name}
}

func executable(path string) bool { return unix.Access(path, unix.X_OK) == nil }

func (a *app) dispatch() int {
	switch {
	case a.opts.version:
		return a.printVersion()
	case a.opts.help && findCommand(a.opts.command) != nil:
		return a.helpCommand(findCommand(a.opts.command))
	case a.opts.help || a.opts.command == "" && len(a.opts.targets) == 0:
		a.listCommands(isEveryday)
		if a.opts.help {
			return 0
		}
		return exitUsage
	}
	cmd := findCommand(a.opts.command)
	if cmd == nil {
		a.unknown(a.opts.command)
		return exitUsage
	}
	if cmd.name == "help" {
		return cmd.run(a, nil)
	}
	if err := a.checkOptions(cmd); err != nil {
		return a.usageError(err, cmd.name)
	}
	if err := a.checkWords(cmd); err != nil {
		a.usageError(err, cmd.name)
		return exitExecute // The lower tools end with this code when they refuse an option.
	}
	a.warnOfUnusedOptions(cmd)
	if cmd.noConfig {
		if code := a.checkOwnWords(cmd); code != 0 {
			return code
		}
		return cmd.run(a, nil)
	}
	if a.isHandlerCall(cmd) {
		return a.runHandler(cmd)
	}
	if code := a.load(cmd); code != 0 {
		return code
	}
	return a.runCommand(cmd)
}

// checkOptions refuses options that cmd doesn't take.
func (a *app) checkOptions(cmd *command) error {
	allowed := map[string]bool{"": true}
	for _, o := range cmd.options() {
		allowed[o.name] = true
	}
	for _, p := range a.opts.passOn {
		if !allowed[p.name] {
			return refusal.Because("unrecognized option '%s'", p.typed).Then("%s", adviceOnOption(cmd, p.name))
		}
	}
	if len(a.opts.test) > 0 && cmd.name != "sh-nop" && !strings.HasPrefix(cmd.name, "dump") {
		return refusal.Because("--config-to-test only makes sense with sh-nop, dump and dump-xml").
			Then("To check a file, run: urbdadm --config-to-test FILE sh-nop")
	}
	return nil
}

// load reads the configuration and works out what it means on this node.
func (a *app) load(cmd *command) int {
	if err := a.readConfig(); err != nil && !a.goesOnWithoutConfig(cmd, err) {
		return a.refuseConfig(err)
	}
	a.conf.Warnings = append(a.conf.Warnings, a.conf.ResolveAfter(a.node, a.isLocal)...)
	a.conf.Warnings = append(a.conf.Warnings, a.unusedSecrets()...)
	a.conf.Warnings = append(a.conf.Warnings, a.conf.WarningsOn(a.node)...)
	a.warn(cmd)
	return 0
}

// readConfig finds the name of this host, and reads the configuration. After an error a.conf is nil.
func (a *app) readConfig() error {
	if err := a.findNode(); err != nil {
		return refusal.Because("%w", err).Then("Check that 'uname -n' prints the name of this host.")
	}
	err := a.loadConfig()
	if err != nil {
		a.conf = nil
	}
	return err
}

// refuseConfig prints an error of readConfig, and returns the exit code.
func (a *app) refuseConfig(err error) int {
	if _, wrong := errors.AsType[*config.Error](err); wrong {
		return a.refuse(exitConfig, err, "")
	}
	return a.refuse(exitExecute, err, checkFile) // The file could not be read at all.
}

// unusedSecrets warns of connections that have a secret and cannot ask every peer for it.
func (a *app) unusedSecrets() (all []config.Warning) {
	secret, alg := config.Find(config.SectionNet, "shared-secret"), config.Find(config.SectionNet, "cram-hmac-alg")
	seen := map[config.Pos]bool{}
	for _, t := range a.all() {
		for _, k := range t.links() {
			i := slices.IndexFunc(k.Net, func(s config.Setting) bool { return s.Option == secret && s.Value != "" })
			demand, _ := k.Net.Get(config.Find(config.SectionNet, "require-encryption"))
			witness, _ := k.Net.Get(config.Find(config.SectionNet, "witness"))
			if used, _ := k.Net.Get(alg); i < 0 || used != "" || demand == "yes" || witness != "" || seen[k.Net[i].Pos] {
				continue
			}
			seen[k.Net[i].Pos] = true
			all = append(all, config.Warning{Pos: k.Net[i].Pos, Text: "without cram-hmac-alg, kernel DRBD cannot prove the shared-secret: add 'cram-hmac-alg sha256;' on all nodes"})
		}
	}
	return all
}

// warn prints remarks about the configuration where somebody reads it or puts it
// into effect; everyday commands stay silent.
func (a *app) warn(cmd *command) {
	switch cmd.name {
	case "up", "adjust", "adjust-with-progress", "dump", "dump-xml", "sh-nop":
		if cmd.name == "dump" && !terminal.Is(a.stderr) {
			break // The caller is a script, which may read both streams as one.
		}
		for _, w := range a.conf.Warnings {
			fmt.Fprintln(a.stderr, w)
		}
	}
	switch cmd.name {
	case "up", "adjust":
		for _, problem := range slices.Concat(nbdconf.Problems(nbdconf.File), nbdconf.Idle(nbdconf.File, a.configuration().VolumeNames(), false)) {
			a.advise(problem)
		}
	}
	switch cmd.name { // Commands that apply the configuration refuse it instead, in verifyFor.
	case "dump", "dump-xml", "sh-nop":
		if complaint := a.checkTLS(a.all()); complaint != "" {
			fmt.Fprintln(a.stderr, complaint)
		}
	}
}

func (a *app) loadConfig() error {
	file, err := a.configFile()
	if err != nil {
		return err
	}
	tree, err := config.Load(notingDisk{note: &a.sources}, file, a.opts.test, a.opts.exclude)
	if err != nil {
		return err
	}
	a.conf, err = tree.Resolve()
	return err
}

func (a *app) configFile() (string, error) {
	if a.opts.configFile != "" {
		return a.opts.configFile, nil
	}
	if file := a.registered(); file != "" {
		return file, nil
	}
	for _, f := range config.DefaultFiles {
		if _, err := os.Stat(f); err == nil {
			return f, nil
		}
	}
	return "", refusal.Because("no configuration: none of %s exists; write one or name one with --config-file", strings.Join(config.DefaultFiles, ", ")).
		Then("'urbdadm init' writes one on all nodes: see 'urbdadm help init'.")
}

// findNode takes the own name from the environment, for tests, or from uname.
func (a *app) findNode() error {
	if name, ok := os.LookupEnv("__DRBD_NODE__"); ok && name != "" {
		fmt.Fprintf(a.stderr, "\n   found __DRBD_NODE__ in environment\n   PRETENDING that I am >>%s<<\n\n", name)
		a.node = name
		return nil
	}
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return fmt.Errorf("uname: %w", err)
	}
	a.node = unix.ByteSliceToString(u.Nodename[:])
	return nil
}

// interfaces returns a function that knows the addresses of this machine. It
// asks the kernel once, when it is first called.
func interfaces() func(config.Address) bool {
	var own map[string]bool
	return func(a config.Address) bool {
		if own == nil {
			own = map[string]bool{}
			addrs, _ := net.InterfaceAddrs()
			for _, addr := range addrs {
				if n, ok := addr.(*net.IPNet); ok {
					own[n.IP.String()] = true
				}
			}
		}
		text, _, _ := strings.Cut(a.Addr, "%")
		ip := net.ParseIP(text)
		return ip != nil && own[ip.String()]
	}
}

// checkAddresses makes sure that this node has the addresses that the
// configuration says it listens on. It returns what to tell the user otherwise.
func (a *app) checkAddresses(targets []target) (complaint string) {
	if g := a.conf.Tree.Global; g != nil && g.DisableIPVerification {
		return ""
	}
	for _, t := range targets {
		if t.host == nil || t.host.Address.IsZero() || a.isLocal(t.host.Address) {
			continue
		}
		complaint = fmt.Sprintf("%s: in resource %s, on %s:\n\tIP %s not found on this host.", t.res.Section.Body.File, t.res.Name, t.host.Name, t.host.Address.Addr)
		if !a.underDRBDName() {
			complaint += "\n\tBring its interface up, or correct 'address' on all nodes. 'ip address' lists the addresses of this host." +
				"\n\tIf a gateway translates that address, write in a section 'connection': host " + t.host.Name +
				" address OWN_ADDRESS:PORT via outside-address " + t.host.Address.Family + " " + t.host.Address.HostPort() + ";" +
				"\n\tThen give the section 'on' the own address too."
		}
		return complaint
	}
	return ""
}

// runCommand finds the targets of cmd and runs it.
func (a *app) runCommand(cmd *command) int {
	if cmd.scope == scopeNone {
		if !a.goesOnAfterMistake(cmd) && !a.areConfigured(cmd, a.opts.targets) {
			a.advise(verb.NothingDone)
			return exitUsage
		}
		if len(a.opts.targets) > 0 {
			fmt.Fprintln(a.stderr, "This command will ignore resource names!")
		}
		return cmd.run(a, nil)
	}
	targets, code := a.targets(cmd)
	a.many = len(targets) >= manyTargets
	if code != 0 && len(targets) == 0 {
		a.advise(verb.NothingDone)
		return code
	}
	if code != 0 && !a.goesOnAfterMistake(cmd) {
		fmt.Fprintln(a.stderr, verb.NothingDone) // Also as drbdadm, because DRBD's tool would have gone on.
		return code
	}
	if code := a.checkTargets(cmd, targets); code != 0 {
		a.advise(verb.NothingDone)
		return code
	}
	if complaint := a.verifyFor(cmd, targets); complaint != "" {
		fmt.Fprintln(a.stderr, complaint)
		return exitConfig
	}
	if !a.confirmHarm(cmd, targets) {
		return exitUsage
	}
	switch {
	case cmd.run != nil:
		return max(code, cmd.run(a, targets))
	case cmd.queue != nil:
		a.register(targets)
		return max(code, a.runStaged(cmd, targets))
	}
	return worseExit(code, a.runDirect(cmd, targets))
}

// verifyFor checks in advance what would otherwise fail when cmd is half done: connections that the daemon refuses, and
// this node's addresses.
func (a *app) verifyFor(cmd *command, targets []target) (complaint string) {
	switch cmd.name {
	case "up", "adjust", "adjust-with-progress", "new-peer", "net-options":
		if complaint := a.checkTLS(targets); complaint != "" {
			return complaint
		}
	}
	switch cmd.name {
	case "up", "adjust", "adjust-with-progress", "connect", "new-path":
		if a.opts.dryRun || a.has("skip-net") {
			return ""
		}
		return a.checkAddresses(targets)
	case "dump", "dump-xml":
		if len(a.opts.targets) == 0 || a.opts.targets[0] == "all" {
			return a.checkAddresses(a.all())
		}
		if remark := a.checkAddresses(targets); remark != "" { // A user who names a resource wants to see the remark.
			fmt.Fprintln(a.stderr, remark)
		}
	}
	return ""
}

// kernelTLS returns an error if the kernel cannot encrypt. Tests replace it.
var kernelTLS = ktls.Available

// checkTLS refuses connections that are to be encrypted, where the kernel can't.
func (a *app) checkTLS(targets []target) (complaint string) {
	tls := config.Find(config.SectionNet, "tls")
	for _, t := range targets {
		if t.host == nil || a.option("tls") != "" || a.has("skip-net") {
			continue
		}
		for _, k := range t.links() {
			for _, s := range k.Net {
				if s.Option != tls || s.Value != "yes" {
					continue
				}
				if err := kernelTLS(); err != nil {
					return fmt.Sprintf("%v: in resource %s:\n\t'tls yes': %v.", s.Pos, t.res.Name, err)
				}
			}
		}
	}
	return ""
}

// targets finds what the arguments name. Those that name nothing are reported
// and left out; the exit code then is 1.
func (a *app) targets(cmd *command) (out []target, code int) {
	if len(a.opts.targets) == 0 {
		if cmd.scope == scopeAny {
			return nil, 0
		}
		a.helpCommand(cmd)
		fmt.Fprintln(a.stdout, "No resource names specified")
		a.advise("Name a resource, or 'all'. " + a.adviceOnResources(""))
		return nil, exitUsage
	}
	args := a.opts.targets
	if args[0] == "all" {
		if !a.goesOnAfterMistake(cmd) && !a.areConfigured(cmd, args[1:]) {
			code = exitUsage
		}
		args = args[:1] // "all" includes whatever else is named.
	}
	seen := map[string]bool{}
	for _, arg := range args {
		found, err := a.expand(cmd, arg)
		for _, t := range found {
			if seen[t.name] {
				fmt.Fprintf(a.stderr, "USAGE_BUG: %s would enable an already enabled connection\n", t.name)
				a.advise("Name " + t.name + " only once.")
				return nil, exitUsage
			}
			seen[t.name] = true
		}
		if err != nil {
			fmt.Fprintln(a.stderr, err)
			a.advise(a.adviceOnTarget(cmd, arg))
			code = exitUsage
			continue
		}
		out = append(out, found...)
	}
	return out, code
}

// expand returns the targets that one argument names.
func (a *app) expand(cmd *command, arg string) ([]target, error) {
	if arg == "all" {
		all := a.all()
		if len(all) == 0 && cmd.name == "down" {
			all = a.allWithoutHost()
		}
		switch {
		case len(all) > 0:
		case cmd.scope == scopeAny && !a.opts.stacked:
			return nil, nil // The command then acts as it does without a name.
		case a.opts.stacked:
			return nil, failure("WARN: nothing stacked for this host (%s), nothing to do in stacked mode!", a.node)
		default:
			return nil, failure("WARN: no normal resources defined for this host (%s)!?", a.node)
		}
		return all, cmd.accepts(arg, all)
	}
	if needsOnlyNames(cmd) && a.isUnconfigured(arg) && a.isOrWasUp(arg) {
		return []target{bareTarget(arg)}, nil
	}
	t, err := a.find(arg)
	if err != nil {
		return nil, err
	}
	if cmd.scope == scopeOneVolume && t.only == nil && t.implied() {
		t.only = t.host.Volumes[0]
	}
	return []target{t}, cmd.accepts(arg, []target{t})
}

// serverKnows reports whether the daemon has a resource of that name, which means that the resource is up.
func (a *app) serverKnows(name string) bool {
	run, err := a.runningResource(name)
	return err == nil && run != nil
}

// accepts refuses targets that are wider or narrower than the command's scope.
func (c *command) accepts(arg string, targets []target) error {
	if c.part {
		return nil
	}
	for _, t := range targets {
		switch {
		case t.only != nil && (c.scope == scopeResource || c.scope == scopeAny):
			return failure("%s operates on whole resources, but you specified a specific volume!", c.name)
		case t.only != nil && c.scope == scopeConnection:
			return failure("%s operates on whole resources, but you specified a specific volume!", c.name)
		case t.only == nil && c.scope == scopeOneVolume:
			return failure("%s requires a specific volume id, but none is specified.\nTry '%s minor-<minor_number>' or '%s %s/<vnr>'", c.name, c.name, c.name, arg)
		case t.onlyK != nil && (c.scope == scopeResource || c.scope == scopeAny || c.scope == scopeVolume):
			return failure("%s operates on whole resources, but you specified a specific connection!", c.name)
		}
	}
	return nil
}
