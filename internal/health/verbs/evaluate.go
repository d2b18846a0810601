package verbs

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/allnodes"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/verb"
)

// This file gathers the input of "urbdadm health" from the daemon, the configuration and systemd, and passes each
// resource to health.Evaluate. It also checks what concerns the node as a whole, such as a daemon that does not answer
// or a resource that is not up.

// An evaluation is one run of the health checks on this node.
type evaluation struct {
	*verb.Call
	conf     verb.Config
	starting map[string]bool // The units that systemd has not finished starting.
}

// evaluate returns this node's report on the named resources, or on all. With a salt it adds their settings for
// --all-nodes, with the secrets as salted digests.
func (c command) evaluate(names []string, salt string) health.NodeReport {
	answer := c.evaluateResources(names, salt)
	problems := notifyfile.Problems()
	for _, text := range problems {
		answer.AddProblem(health.Warning, text)
	}
	if len(problems) > 0 {
		answer.Summary += " Messages cannot be sent."
	}
	return answer
}

func (c command) evaluateResources(names []string, salt string) health.NodeReport {
	j := evaluation{Call: c.Call, starting: systemd.Starting()}
	var confErr error
	var loading sync.WaitGroup
	loading.Go(func() { j.conf, confErr = c.LoadConfig() }) // With many resources both take their time.
	resources, daemonErr := client.ExamineNamed(names...)
	loading.Wait()
	answer := health.NodeReport{Node: j.conf.Node, Problems: []string{}, Commands: []health.Command{}, Resources: []health.Report{}}
	j.checkConfiguration(&answer, confErr, len(resources))
	if release.IsRefusal(daemonErr) {
		answer.AddProblem(health.Warning, "Nothing was checked, because "+daemonErr.Error()+". Until then only 'urbdadm status' shows the state of the resources.")
		answer.Summary = "The state of the resources is not known."
		return answer
	}
	if daemonErr != nil && j.starting["urbd.service"] {
		answer.AddProblem(health.Critical, "systemd has not finished starting the daemon. Ask again in a moment. If it lasts, 'systemctl list-jobs' shows what systemd waits for, and 'journalctl -u urbd' what fails.")
		answer.Summary = "The daemon does not answer."
		return answer
	}
	if daemonErr != nil {
		var start []health.Command
		if !errors.Is(daemonErr, client.ErrSilent) {
			start = append(start, health.Command{Node: j.conf.Node, Args: []string{"systemctl", "start", "urbd"}})
		}
		answer.AddProblem(health.Critical, daemonProblem(daemonErr), start...)
		answer.Summary = "The daemon does not answer."
		return answer
	}
	refreshInventories(resources)
	compare, files := j.comparer(resources, confErr), storedFiles(resources)
	for i := range resources {
		r, t := &resources[i], j.conf.Local(resources[i].Name)
		in := health.Context{Node: j.conf.Node, Now: time.Now(), File: compare(r.Name), Service: health.ServiceOf(r.Name), Backup: farcopy.Read(r.Name),
			PeerDisk:            func(_, peer string, volume uint32) string { return peerDisk(t, peer, volume) },
			IsPromiseConfigured: func(string) bool { return configuresPromise(t) }}
		in.DamagedFiles, in.Rescued, in.DamagedSnapshots = files[r.Name].damaged, files[r.Name].rescued, files[r.Name].snapshots
		in.Repositories = files[r.Name].repositories
		in.PendingSetup = files[r.Name].pendingSetup
		in.IsInMaintenance = servicefile.ReadMove(r.Name).Maintenance() != ""
		if in.Service != nil {
			in.Service.IsStarting = j.starting["urbd-promoter@"+r.Name+".service"]
		}
		report := health.Evaluate(r, in)
		if j.isBooting(r.Name) && r.Info.Role != genl.RolePrimary { // A Primary's problems affect applications, so they are reported even during a boot.
			report = health.Booting(j.conf.Node, r.Name)
		}
		if len(names) > 0 || j.IsVerbose {
			report.Notes = append([]string{}, slices.Concat(holderNotes(r), report.Notes, j.configNotes(t))...) // JSON has a list, never null.
		}
		answer.Resources = append(answer.Resources, report)
		if salt != "" {
			j.addSettings(&answer, r, t, salt)
		}
	}
	answer.Resources = append(answer.Resources, j.notUp(names, resources)...)
	answer.Summarize()
	if len(answer.Problems) > 0 {
		answer.Summary = "The configuration is wrong. " + answer.Summary
	}
	if len(names) == 0 {
		addRestores(&answer)
	}
	if len(names) == 0 && confErr == nil {
		answer.Notes = strayFiles(func(name string) bool {
			return control.FindResource(resources, name) != nil || j.conf.Resources != nil && j.conf.Find(name) != nil
		})
	}
	return answer
}

// checkConfiguration adds what is wrong with the configuration as a whole. up is the number of resources that run.
func (j evaluation) checkConfiguration(answer *health.NodeReport, err error, up int) {
	isOurs := func(r *config.Resource) bool { return j.conf.HostOf(r) != nil }
	switch {
	case errors.Is(err, os.ErrPermission) && up > 0: // Each resource says that it was not compared.
	case errors.Is(err, os.ErrPermission):
		answer.AddProblem(health.Warning, fmt.Sprintf("It is not known whether a resource should be up: %v. Ask again as root.", err))
	case err != nil:
		answer.AddProblem(health.Warning, fmt.Sprintf("The configuration cannot be used, so no resource would come up at the next boot: %v. 'urbdadm sh-nop' says how to correct it.", err))
	case up == 0 && j.conf.Resources != nil && len(j.conf.List) > 0 && !slices.ContainsFunc(j.conf.List, isOurs):
		answer.AddProblem(health.Warning, fmt.Sprintf("No resource of the configuration has a host named %s, so this node holds no copy. "+
			"If the host was renamed, give it its name back, or correct 'on' in the configuration of all nodes. Then run here: urbdadm up all", j.conf.Node))
	}
}

// comparer returns a function that compares a running resource with the configuration. The function returns nil on a
// node that has none, or one that is wrong as a whole.
func (j evaluation) comparer(resources []control.Resource, confErr error) func(name string) *health.Comparison {
	unknown := func(err error) func(string) *health.Comparison {
		return func(string) *health.Comparison { return &health.Comparison{WhyUnknown: err.Error()} }
	}
	switch {
	case errors.Is(confErr, os.ErrPermission):
		return unknown(confErr)
	case j.conf.Resources == nil || len(resources) == 0:
		return func(string) *health.Comparison { return nil }
	case slices.ContainsFunc(resources, func(r control.Resource) bool { return r.Facts.Unresponsive }):
		return unknown(errors.New("a thread of the daemon does not answer. Name one resource, or ask again later"))
	}
	which := "all"
	if len(resources) == 1 {
		which = resources[0].Name
	}
	compare, err := j.Compare(which)
	if err != nil {
		return unknown(err)
	}
	return compare
}

func (j evaluation) addSettings(answer *health.NodeReport, r *control.Resource, t verb.Local, salt string) {
	own, nodes := j.conf.Node, []string(nil)
	if t.Res != nil {
		own = t.Host.Name
		for _, h := range t.Res.Hosts {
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
	answer.Settings[r.Name][allnodes.ServiceName] = serviceText(r.Name)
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

// notUp returns the reports of the named resources that are not up. Without names it checks all resources of the
// configuration.
func (j evaluation) notUp(names []string, resources []control.Resource) (reports []health.Report) {
	isUp, isPrimary := map[string]bool{}, map[string]bool{}
	for i := range resources {
		isUp[resources[i].Name], isPrimary[resources[i].Name] = true, resources[i].Info.Role == genl.RolePrimary
	}
	level := health.Critical
	if len(names) == 0 && j.conf.Resources != nil {
		level = health.Warning
		for _, res := range j.conf.List {
			h := j.conf.HostOf(res)
			isOnPrimary := h != nil && h.Lower != nil && isPrimary[h.Lower.Name] // Only there can a stacked resource be up.
			if isOnPrimary || h != nil && (h.Lower != nil) == j.conf.IsStacked || h == nil && j.renamedFrom(res) != "" {
				names = append(names, res.Name)
			}
		}
	}
	for _, name := range names {
		if !isUp[name] {
			reports = append(reports, j.down(name, level))
		}
	}
	return reports
}

func (j evaluation) isBooting(name string) bool { return j.starting["urbd@"+name+".service"] }

func (j evaluation) down(name string, level health.Level) health.Report {
	if j.isBooting(name) {
		return health.Booting(j.conf.Node, name)
	}
	report := health.Down(j.conf.Node, name, level)
	f, l := &report.Findings[0], j.conf.Local(name)
	if l.Res != nil && l.Host.Lower != nil {
		f.Reason = fmt.Sprintf("%s is stacked on %s, and is down on this node.", name, l.Host.Lower.Name)
		f.Advise(fmt.Sprintf("Bring it up on the node that is Primary of %s.", l.Host.Lower.Name), health.Adm(j.conf.Node, "--stacked", "up", name))
	}
	if j.conf.Resources == nil || l.Res != nil {
		return report
	}
	if res := j.conf.Find(name); res != nil && j.renamedFrom(res) != "" {
		f.Reason = fmt.Sprintf("This host is named %s, and the configuration of %s gives its address to %s.", j.conf.Node, name, j.renamedFrom(res))
		f.Advise("Give this host its name back, or correct 'on' in the configuration of all nodes.", health.Adm(j.conf.Node, "up", name))
		return report
	}
	f.Reason = fmt.Sprintf("Neither the daemon nor the configuration of this node has a resource %s.", name)
	f.Advise("Check the name.", health.Adm(j.conf.Node, "sh-resources"))
	return report
}

// renamedFrom returns the name of a host of the resource that has an address of this machine, or "".
func (j evaluation) renamedFrom(res *config.Resource) string {
	for _, h := range res.Machines() {
		// Every machine has the loopback address, behind which a proxy may listen.
		if ip := net.ParseIP(h.Address.Addr); ip != nil && !ip.IsLoopback() && j.conf.IsLocal(h.Address) {
			return h.Name
		}
	}
	return ""
}

// peerDisk returns the path that the configuration gives the disk of a peer, or "".
func peerDisk(t verb.Local, peer string, volume uint32) string {
	if t.Res == nil {
		return ""
	}
	for _, k := range t.Links() {
		if v := k.Peer.Volume(int(volume)); k.Peer.Name == peer && v != nil && !v.Diskless() {
			return v.Disk
		}
	}
	return ""
}

// configNotes are the remarks about the configuration, such as options without effect, that may
// concern a resource: all but those in files that hold only other resources.
func (j evaluation) configNotes(t verb.Local) (notes []string) {
	if t.Res == nil {
		return nil
	}
	for _, w := range j.Remarks() {
		ofAnother := slices.ContainsFunc(j.conf.List, func(r *config.Resource) bool { return r.Section.Body.File == w.Pos.File })
		if w.Pos.File == t.Res.Section.Body.File || w.Pos.File == j.conf.Tree.File || !ofAnother {
			notes = append(notes, w.String())
		}
	}
	return notes
}

// serviceText is the service of a resource as "health --all-nodes" compares it.
func serviceText(resource string) string {
	s, _ := servicefile.Read(resource) // The node's own health reports a file that cannot be read.
	if s == nil {
		return "none"
	}
	text, _ := jsonform.Marshal(s) // It has been read as JSON.
	return string(text)
}

// configuresPromise reports whether the configuration asks for urbd's guarantee against split brain and lost writes, by
// "quorum majority" and protocol C.
func configuresPromise(t verb.Local) bool {
	if t.Res == nil {
		return false
	}
	quorum, isSet := t.Res.Options.Get(config.Find(config.SectionOptions, "quorum"))
	return isSet && strings.EqualFold(quorum, "majority") && !slices.ContainsFunc(t.Links(), func(k config.Link) bool {
		protocol, _ := k.Net.Get(config.Find(config.SectionNet, "protocol"))
		return !strings.EqualFold(cmp.Or(protocol, "C"), "C")
	})
}
