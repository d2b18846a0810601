package adm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/allnodes"
	"github.com/urbd/urbd/ublk"
)

func init() {
	addCommand(command{name: "health", noConfig: true, usage: judgedResources, run: (*app).health, example: "health r0",
		extra: []cmdOption{
			{name: "all-nodes", arg: getopt.None, help: "Ask all nodes through ssh, and compare the settings that must be equal."},
			{name: "watch", arg: getopt.None, help: "With --all-nodes, ask again every two seconds."},
			{name: "json", arg: getopt.Optional, help: "Print the judgement as JSON."},
			{name: "settings", arg: getopt.Required, help: "Add to the JSON the settings that --all-nodes compares. A secret is shown as its digest with this SALT."}},
		help: "say what is wrong, what is at risk and what to do; exit code 0 is OK, 1 a warning, 2 critical"})
}

func (a *app) health([]target) int {
	if a.has("all-nodes") {
		return a.healthOfAllNodes(a.namedResources())
	}
	if a.has("watch") {
		a.usageError(failure("--watch needs --all-nodes: add it, or watch this node with 'urbdadm status --watch'"), "health")
		return exitNotKnown
	}
	answer := a.judge(a.namedResources(), a.lastOption("settings"))
	if a.has("json") {
		a.printJSON(answer)
	} else {
		a.printHealth(answer, len(a.opts.targets) > 0 || a.opts.verbose > 0)
	}
	return int(answer.Level)
}

// namedResources returns the resources that the arguments name, or nil if all are meant. A volume
// such as r0/1, or a connection such as r0:beta, stands for its resource.
func (a *app) namedResources() (names []string) {
	if slices.Contains(a.opts.targets, "all") {
		return nil
	}
	for _, arg := range a.opts.targets {
		if name := resourceOf(arg); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// resourceOf cuts the connection and the volume off an argument such as r0:beta/1.
func resourceOf(arg string) string {
	if end := strings.IndexAny(arg, ":/"); end > 0 {
		return arg[:end]
	}
	return arg
}

func (a *app) printJSON(value any) {
	out := json.NewEncoder(a.stdout)
	out.SetIndent("", "  ")
	out.SetEscapeHTML(false)
	if err := out.Encode(value); err != nil {
		fmt.Fprintf(a.stderr, "%s: print JSON: %v\n", a.name, err)
	}
}

// loadIfConfigured reads the configuration for a command that works without one. a.conf stays nil
// if there is none, or if it is wrong.
func (a *app) loadIfConfigured() error {
	if err := a.findNode(); err != nil {
		return err
	}
	if _, err := a.configFile(); err != nil {
		return nil // A node whose resources are set up by urbdsetup has no configuration.
	}
	if err := a.loadConfig(); err != nil {
		a.conf = nil
		return err
	}
	return nil
}

// examine asks the daemon for the named resources, or for all, with the facts that explain their states.
func examine(names []string) ([]control.Resource, error) {
	only := ""
	if len(names) == 1 {
		only = names[0]
	}
	t, err := client.Examine(only)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(t.Resources, func(r control.Resource) bool { return len(names) > 0 && !slices.Contains(names, r.Name) }), nil
}

// judge makes the report of this node on some resources, or on all. With a salt it adds their settings.
func (a *app) judge(names []string, salt string) health.NodeReport {
	loaded := make(chan error)
	go func() { loaded <- a.loadIfConfigured() }() // With many resources both take their time.
	resources, daemonErr := examine(names)
	confErr := <-loaded
	answer := health.NodeReport{Node: a.node, Problems: []string{}, Commands: []health.Command{}, Resources: []health.Report{}}
	a.judgeConfiguration(&answer, confErr, len(resources))
	if daemonErr != nil {
		var start []health.Command
		if !errors.Is(daemonErr, client.ErrSilent) {
			start = append(start, health.Command{Node: a.node, Args: []string{"systemctl", "start", "urbd"}})
		}
		answer.AddProblem(health.Critical, daemonProblem(daemonErr), start...)
		answer.Summary = "The daemon does not answer."
		return answer
	}
	compare := a.comparer(resources, confErr)
	for i := range resources {
		r, t := &resources[i], a.configured(resources[i].Name)
		in := health.Context{Node: a.node, Now: time.Now(), File: compare(r.Name), Service: serviceOf(r.Name), Backup: farcopy.Look(r.Name),
			PeerDisk:            func(_, peer string, volume uint32) string { return peerDisk(t, peer, volume) },
			IsPromiseConfigured: func(string) bool { return configuresPromise(t) }}
		report := health.Judge(r, in)
		if len(names) > 0 || a.opts.verbose > 0 {
			report.Notes = append([]string{}, slices.Concat(holderNotes(r), report.Notes, a.configNotes(t))...) // JSON has a list, never null.
		}
		answer.Resources = append(answer.Resources, report)
		if salt != "" {
			a.addSettings(&answer, r, t, salt)
		}
	}
	answer.Resources = append(answer.Resources, a.notUp(names, resources)...)
	answer.SumUp()
	if len(answer.Problems) > 0 {
		answer.Summary = "The configuration is wrong. " + answer.Summary
	}
	return answer
}

// judgeConfiguration adds what is wrong with the configuration as a whole. up is the number of resources that run.
func (a *app) judgeConfiguration(answer *health.NodeReport, err error, up int) {
	isOurs := func(r *config.Resource) bool { return a.hostOf(r) != nil }
	switch {
	case errors.Is(err, os.ErrPermission) && up > 0: // Each resource says that it was not compared.
	case errors.Is(err, os.ErrPermission):
		answer.AddProblem(health.Warning, fmt.Sprintf("It is not known whether a resource should be up: %v. Ask again as root.", err))
	case err != nil:
		answer.AddProblem(health.Warning, fmt.Sprintf("The configuration cannot be used, so no resource would come up at the next boot: %v. 'urbdadm sh-nop' says how to correct it.", err))
	case up == 0 && a.conf != nil && len(a.conf.List) > 0 && !slices.ContainsFunc(a.conf.List, isOurs):
		answer.AddProblem(health.Warning, fmt.Sprintf("No resource of the configuration has a host named %s, so this node holds no copy. "+
			"If the host was renamed, give it its name back, or correct 'on' in the configuration of all nodes. Then run here: urbdadm up all", a.node))
	}
}

// configured returns a resource as the configuration gives it to this node. Its res is nil if it does not.
func (a *app) configured(name string) target {
	if a.conf != nil {
		if res := a.conf.Find(name); res != nil && a.hostOf(res) != nil {
			return target{local: local{res, a.hostOf(res), a.node}, name: name}
		}
	}
	return target{}
}

// comparer returns a function that holds a running resource against the configuration. The function returns nil on a
// node that has none, or one that is wrong as a whole.
func (a *app) comparer(resources []control.Resource, confErr error) func(name string) *health.Comparison {
	unknown := func(err error) func(string) *health.Comparison {
		return func(string) *health.Comparison { return &health.Comparison{WhyUnknown: err.Error()} }
	}
	switch {
	case errors.Is(confErr, os.ErrPermission):
		return unknown(confErr)
	case a.conf == nil || len(resources) == 0:
		return func(string) *health.Comparison { return nil }
	case slices.ContainsFunc(resources, func(r control.Resource) bool { return r.Facts.Unresponsive }):
		return unknown(errors.New("a thread of the daemon does not answer. Name one resource, or ask again later"))
	}
	which := "all"
	if len(resources) == 1 {
		which = resources[0].Name
	}
	shown, err := a.runningResources(which)
	if err != nil {
		return unknown(err)
	}
	return func(name string) *health.Comparison {
		switch t := a.configured(name); {
		case shown[name] == nil:
			return &health.Comparison{WhyUnknown: "it has gone down meanwhile"}
		case t.res == nil:
			return &health.Comparison{IsAbsent: true}
		default:
			return a.compareWithFile(t, shown[name])
		}
	}
}

func (a *app) addSettings(answer *health.NodeReport, r *control.Resource, t target, salt string) {
	own, nodes := a.node, []string(nil)
	if t.res != nil {
		own = t.host.Name
		for _, h := range t.res.Hosts {
			nodes = append(nodes, h.Name)
		}
	}
	if os.Geteuid() != 0 { // The daemon has not told us the secrets.
		salt = ""
	}
	if answer.Settings == nil {
		answer.Settings = map[string]map[string]string{}
	}
	answer.Settings[r.Name] = allnodes.Settings(r, own, nodes, salt)
	answer.Settings[r.Name]["the service"] = serviceText(r.Name)
}

// daemonProblem explains why the daemon could not be asked, and what to do.
func daemonProblem(err error) string {
	if errors.Is(err, client.ErrSilent) {
		return fmt.Sprintf("Asking the daemon failed: %v. It may be stopped by a signal, frozen with its control group, or short of CPU time, and then the I/O of its volumes waits. "+
			"Look at it with 'systemctl status urbd' and 'ps -o pid,stat,wchan -C urbd'. 'systemctl kill -s KILL urbd' has it replaced, and loses no data.", err)
	}
	return fmt.Sprintf("Asking the daemon failed: %v. Nothing is replicated, and I/O of volumes that are in use waits for the next daemon. "+
		"Start it with 'systemctl start urbd'. If that fails, see 'journalctl -u urbd' and 'urbdadm doctor'.", err)
}

// notUp returns the reports of the named resources that are not up. Without names it goes by the configuration.
func (a *app) notUp(names []string, resources []control.Resource) (reports []health.Report) {
	isUp := map[string]bool{}
	for i := range resources {
		isUp[resources[i].Name] = true
	}
	level := health.Critical
	if len(names) == 0 && a.conf != nil {
		level = health.Warning
		for _, res := range a.conf.List {
			if h := a.hostOf(res); h != nil && (h.Lower != nil) == a.opts.stacked || h == nil && a.renamedFrom(res) != "" {
				names = append(names, res.Name)
			}
		}
	}
	for _, name := range names {
		if !isUp[name] {
			reports = append(reports, a.down(name, level))
		}
	}
	return reports
}

func (a *app) down(name string, level health.Level) health.Report {
	report := health.Down(a.node, name, level)
	if a.conf == nil || a.configured(name).res != nil {
		return report
	}
	f := &report.Findings[0]
	if res := a.conf.Find(name); res != nil && a.renamedFrom(res) != "" {
		f.Reason = fmt.Sprintf("This host is named %s, and the configuration of %s gives its address to %s.", a.node, name, a.renamedFrom(res))
		f.Advise("Give this host its name back, or correct 'on' in the configuration of all nodes.", health.Adm(a.node, "up", name))
		return report
	}
	f.Reason = fmt.Sprintf("Neither the daemon nor the configuration of this node has a resource %s.", name)
	f.Advise("Check the name.", health.Adm(a.node, "sh-resources"))
	return report
}

// renamedFrom returns the name of a host of the resource that has an address of this machine, or "".
func (a *app) renamedFrom(res *config.Resource) string {
	for _, h := range res.Hosts {
		// Every machine has the loopback address, behind which a proxy may listen.
		if ip := net.ParseIP(h.Address.Addr); ip != nil && !ip.IsLoopback() && a.isLocal(h.Address) {
			return h.Name
		}
	}
	return ""
}

// peerDisk returns the path that the configuration gives the disk of a peer, or "".
func peerDisk(t target, peer string, volume uint32) string {
	if t.res == nil {
		return ""
	}
	for _, k := range t.links() {
		if v := k.peer.Volume(int(volume)); k.peer.Name == peer && v != nil && !v.Diskless() {
			return v.Disk
		}
	}
	return ""
}

// configNotes are the remarks about the configuration, such as options without effect, that may
// concern a resource: all but those in files that hold only other resources.
func (a *app) configNotes(t target) (notes []string) {
	if t.res == nil {
		return nil
	}
	for _, w := range slices.Concat(a.conf.Warnings, a.unusedSecrets()) {
		ofAnother := slices.ContainsFunc(a.conf.List, func(r *config.Resource) bool { return r.Section.Body.File == w.Pos.File })
		if w.Pos.File == t.res.Section.Body.File || w.Pos.File == a.conf.Tree.File || !ofAnother {
			notes = append(notes, w.String())
		}
	}
	return notes
}

// holderPatience is how long the search for the users of a block device may take. It looks at the
// files of all processes, and one of those may hang.
const holderPatience = time.Second

// holderNotes say who uses the volumes of a resource.
func holderNotes(r *control.Resource) (notes []string) {
	for i := range r.Devices {
		d := &r.Devices[i]
		if !d.Info.IsOpen {
			continue
		}
		who := d.Facts.Clients
		if d.Stats.Socket == "" {
			who = blockDeviceHolders(d.Minor)
		}
		notes = append(notes, fmt.Sprintf("%s/%d is in use by %s.", r.Name, d.Volume, cmp.Or(who, "a program that cannot be named from here")))
	}
	return notes
}

func blockDeviceHolders(minor uint32) string {
	found := make(chan string, 1)
	go func() {
		var names []string
		path, _ := filepath.EvalSymlinks(fmt.Sprintf("/dev/drbd%d", minor))
		holders, _ := ublk.Holders(path) // Without an answer the note says that nobody can be named.
		for _, h := range holders {
			if h.Comm != "urbd" {
				names = append(names, fmt.Sprintf("%s (pid %d, %s)", h.Comm, h.PID, h.How))
			}
		}
		found <- strings.Join(names, ", ")
	}()
	select {
	case names := <-found:
		return names
	case <-time.After(holderPatience):
		return ""
	}
}
