package adm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/cli/tree"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/ublk"
)

func init() {
	addCommand(command{name: "health", noConfig: true, usage: judgedResources, run: (*app).health, example: "health r0",
		extra: []cmdOption{{name: "json", arg: mayArg, help: "Print the judgement as JSON."}},
		help:  "say what is wrong, what is at risk and what to do; exit code 0 is OK, 1 a warning, 2 critical"})
}

// healthAnswer is all that "health" says. It is also its JSON.
type healthAnswer struct {
	Level   health.Level `json:"level"`
	Summary string       `json:"summary"`
	// Problems are those of the node, not of a resource.
	Problems  []string        `json:"problems"`
	Resources []health.Report `json:"resources"`
}

func (a *app) health([]target) int {
	answer := a.judge(a.namedResources())
	if a.has("json") {
		a.printJSON(answer)
	} else {
		a.printHealth(answer, len(a.opts.targets) > 0)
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
	t, err := tree.Examine(only)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(t.Resources, func(r control.Resource) bool { return len(names) > 0 && !slices.Contains(names, r.Name) }), nil
}

func (a *app) judge(names []string) healthAnswer {
	answer := healthAnswer{Problems: []string{}, Resources: []health.Report{}}
	loaded := make(chan error)
	go func() { loaded <- a.loadIfConfigured() }() // With many resources both take their time.
	running, daemonErr := examine(names)
	switch err := <-loaded; {
	case errors.Is(err, os.ErrPermission): // Everybody may ask, and only root may read the secrets.
	case err != nil:
		answer.Level = health.Warning
		answer.Problems = append(answer.Problems, fmt.Sprintf("The configuration cannot be used, so no resource would come up at the next boot: %v. 'urbdadm sh-nop' says how to correct it.", err))
	}
	if daemonErr != nil {
		answer.Level, answer.Summary = health.Critical, "The daemon does not answer."
		answer.Problems = append(answer.Problems, daemonProblem(daemonErr))
		return answer
	}
	configured := map[string]target{}
	if a.conf != nil {
		for _, t := range a.all() {
			configured[t.name] = t
		}
	}
	in := health.Context{Node: a.node, PeerDisk: func(resource, peer string, volume uint32) string { return peerDisk(configured[resource], peer, volume) }}
	in.IsPromiseConfigured = func(resource string) bool { return configuresPromise(configured[resource]) }
	up := map[string]bool{}
	for i := range running {
		r := &running[i]
		report := health.Judge(r, in)
		if len(names) > 0 {
			report.Notes = slices.Concat(holderNotes(r), report.Notes, a.configNotes(configured[r.Name]))
		}
		report.Notes = append([]string{}, report.Notes...) // JSON has a list, never null.
		answer.Resources, up[r.Name] = append(answer.Resources, report), true
	}
	for _, name := range names {
		if !up[name] {
			answer.Resources = append(answer.Resources, a.notUp(name, configured))
		}
	}
	for name := range configured {
		if len(names) == 0 && !up[name] {
			answer.Resources = append(answer.Resources, health.Down(name, health.Warning))
		}
	}
	answer.sumUp()
	return answer
}

// daemonProblem explains why the daemon could not be asked, and what to do.
func daemonProblem(err error) string {
	if errors.Is(err, tree.ErrSilent) {
		return fmt.Sprintf("Asking the daemon failed: %v. It may be stopped by a signal, frozen with its control group, or short of CPU time, and then the I/O of its volumes waits. "+
			"Look at it with 'systemctl status urbd' and 'ps -o pid,stat,wchan -C urbd'. 'systemctl kill -s KILL urbd' has it replaced, and loses no data.", err)
	}
	return fmt.Sprintf("Asking the daemon failed: %v. Nothing is replicated, and I/O of volumes that are in use waits for the next daemon. "+
		"Start it with 'systemctl start urbd'. If that fails, see 'journalctl -u urbd' and 'urbdadm doctor'.", err)
}

// notUp is the report of a resource that was asked for by name and is not up.
func (a *app) notUp(name string, configured map[string]target) health.Report {
	report := health.Down(name, health.Critical)
	if _, known := configured[name]; !known && a.conf != nil {
		report.Findings[0].Reason = fmt.Sprintf("Neither the daemon nor the configuration of this node has a resource %s.", name)
		report.Findings[0].Next = "Check the name: urbdadm sh-resources"
	}
	return report
}

func (answer *healthAnswer) sumUp() {
	slices.SortFunc(answer.Resources, func(a, b health.Report) int {
		return cmp.Or(cmp.Compare(b.Level, a.Level), cmp.Compare(a.Name, b.Name))
	})
	troubled := 0
	for _, r := range answer.Resources {
		if r.Level != health.OK {
			troubled++
		}
		answer.Level = max(answer.Level, r.Level)
	}
	switch all := answer.Resources; {
	case len(all) == 0:
		answer.Summary = "No resource is up or configured on this node."
	case len(all) == 1 && troubled == 0:
		answer.Summary = all[0].Name + " is healthy."
	case troubled == 0:
		answer.Summary = fmt.Sprintf("All %d resources are healthy.", len(all))
	case troubled == 1:
		answer.Summary = all[0].Name + " needs attention."
	default:
		answer.Summary = fmt.Sprintf("%d of %d resources need attention.", troubled, len(all))
	}
	if len(answer.Problems) > 0 {
		answer.Summary = "The configuration is wrong. " + answer.Summary
	}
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

// printHealth prints the answer for people. Its first line is what a monitoring system shows.
func (a *app) printHealth(answer healthAnswer, healthyToo bool) {
	fmt.Fprintf(a.stdout, "%v: %s\n", answer.Level, answer.Summary)
	for _, text := range answer.Problems {
		fmt.Fprintln(a.stdout)
		labelled(a.stdout, "reason", text)
	}
	for _, r := range answer.Resources {
		if r.Level == health.OK && !healthyToo {
			continue
		}
		fmt.Fprintf(a.stdout, "\n%s: %v\n", r.Name, r.Level)
		labelled(a.stdout, "state", r.State)
		for i, f := range r.Findings {
			if i > 0 {
				fmt.Fprintln(a.stdout)
			}
			labelled(a.stdout, "reason", f.Reason)
			labelled(a.stdout, "doing", f.Doing)
			labelled(a.stdout, "risk", f.Risk)
			labelled(a.stdout, "next", f.Next)
		}
		for _, text := range r.Notes {
			labelled(a.stdout, "note", text)
		}
	}
}

// labelled prints a text behind a label. On a terminal it is broken between words; a pipe gets one line.
func labelled(out io.Writer, label, text string) {
	const margin = 10
	lines := []string{strings.Join(strings.Fields(text), " ")}
	if terminal.Is(out) {
		width, _ := terminal.Size(out)
		lines = health.Wrap(text, width-margin-1)
	}
	fmt.Fprintf(out, "%*s: %s\n", margin-2, label, strings.Join(lines, "\n"+strings.Repeat(" ", margin)))
}
