package adm

import (
	"context"
	"encoding/json"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func init() {
	addCommand(command{name: "service", scope: scopeNone, noConfig: true, run: (*app).service, usage: "RESOURCE [pause|stop|resume|remove]",
		help:    "set up mounts, addresses and units that move to another node when theirs fails, or show them",
		example: "service db --mount /srv/db --address 192.0.2.10/24 --unit postgresql@15-main",
		extra: []cmdOption{
			{name: "mount", arg: getopt.Required, help: "Mount a volume on this folder: [VOLUME:]DIR[:OPTIONS]. Without a number it is the next volume."},
			{name: "address", arg: getopt.Required, help: "Move this IP address with the service: ADDRESS/LENGTH[@INTERFACE]."},
			{name: "unit", arg: getopt.Required, help: "Start this unit of systemd. Several units start in the order in which they are given."},
			{name: "on-diskless", arg: getopt.None, help: "Let a node without a disk run the service when no node with a disk does."},
			{name: "stop-timeout", arg: getopt.Required, help: "Demote by force when a stop has taken so many seconds. The default is 120."},
			{name: "reboot-if-stuck", arg: getopt.None, help: "Reset a node at once, without a shutdown, if the forced demotion does not end the stop either."},
			{name: "without", arg: getopt.Required, help: "Leave out this NODE, which is down. Repeat the command when it is back."},
			{name: "yes", arg: getopt.None, help: "Carry the plan out without asking."},
		}})
	addCommand(command{name: "move", scope: scopeNone, noConfig: true, run: (*app).move, usage: "RESOURCE [NODE]", example: "move db beta",
		help: "hand the service, or else the role of the Primary, to another node, and take it back if that fails"})
	addCommand(command{name: "service-node", class: classExpert, scope: scopeNone, noConfig: true, run: (*app).serviceNode,
		help: "do one node's part of service and move, which run this command through ssh", example: "service-node"})
	addCommand(command{name: "promoter", class: classExpert, scope: scopeNone, noConfig: true, run: (*app).promoter, usage: "RESOURCE",
		help: "run the service of a resource while this node is Primary; the unit urbd-promoter@ runs this command", example: "promoter db"})
}

// serviceJob finds the resource of the first argument, and its nodes with this one first. It returns an exit code that is
// not 0 if it cannot.
func (a *app) serviceJob(verb string) (*service.Job, target, int) {
	words := a.opts.targets
	if len(words) == 0 || len(words) > 2 {
		return nil, target{}, a.usageError(failure("%s takes %s: give just that", verb, findCommand(verb).usage), verb)
	}
	if err := a.readConfig(); err != nil {
		return nil, target{}, a.refuseConfig(err)
	}
	t := a.configured(words[0])
	if t.res == nil {
		return nil, t, a.usageError(failure("the configuration gives %s no resource %q. 'urbdadm sh-resources' lists the names", a.node, words[0]), verb)
	}
	if err := service.CheckName(t.name); err != nil {
		return nil, t, a.usageError(err, verb)
	}
	j := &service.Job{Resource: t.name, Hosts: []string{t.host.Name}, Yes: a.has("yes"), DryRun: a.opts.dryRun, In: a.stdin, Out: a.stdout, Err: a.stderr}
	for _, h := range t.res.Hosts {
		if h != t.host {
			j.Hosts = append(j.Hosts, h.Name)
		}
	}
	return j, t, 0
}

// hostAmong returns the host that a word means. Letter case does not count, and the domain may be left out.
func hostAmong(j *service.Job, word string) (string, error) {
	if slices.Contains(j.Hosts, word) {
		return word, nil
	}
	fitting := slices.DeleteFunc(slices.Clone(j.Hosts), func(host string) bool {
		short, _, _ := strings.Cut(host, ".")
		return !strings.EqualFold(host, word) && !strings.EqualFold(short, word)
	})
	if len(fitting) != 1 {
		return "", failure("%s has no node %q: name one of %s", j.Resource, word, strings.Join(j.Hosts, ", "))
	}
	return fitting[0], nil
}

func (a *app) service([]target) int {
	j, t, code := a.serviceJob("service")
	if code != 0 {
		return code
	}
	want, err := a.serviceOptions(j, t)
	action := strings.ToLower(strings.Join(a.opts.targets[1:], ""))
	mode, isMode := map[string]servicefile.Mode{"pause": servicefile.Paused, "stop": servicefile.Stopped, "resume": servicefile.Run}[action]
	switch {
	case err != nil:
	case action == "" && want != nil:
		return a.report(j.Set(want))
	case action == "" || action == "show" && want == nil:
		return a.report(j.Show())
	case !isMode && action != "remove":
		err = failure("%q is no action: write pause, stop, resume or remove", action)
	case want != nil:
		err = failure("%s takes no parts of a service: leave them out", action)
	case isMode:
		return a.report(j.SetMode(mode))
	default:
		return a.report(j.Remove())
	}
	return a.usageError(err, "service")
}

// serviceOptions returns the service that the options describe, or nil if they describe none. It takes the nodes of
// --without out of j.
func (a *app) serviceOptions(j *service.Job, t target) (want *servicefile.Service, err error) {
	var volumes []uint32
	for _, v := range t.volumes() {
		volumes = append(volumes, uint32(v.VNR))
	}
	slices.Sort(volumes)
	s := &servicefile.Service{Mode: servicefile.Run}
	for _, p := range a.opts.passOn {
		switch p.name {
		case "mount":
			err = service.AddMount(s, p.value, volumes)
		case "address":
			err = service.AddAddress(s, p.value)
		case "unit":
			service.AddUnit(s, p.value)
		case "on-diskless":
			s.OnDiskless = true
		case "reboot-if-stuck":
			s.RebootIfStuck = true
		case "stop-timeout":
			s.StopSeconds, err = numberWithin(p.value, 1, 86400)
		case "without":
			var host string
			host, err = hostAmong(j, p.value)
			j.Hosts = slices.DeleteFunc(j.Hosts, func(h string) bool { return h == host })
		}
		if err != nil {
			return nil, failure("--%s: %w", p.name, err)
		}
	}
	switch {
	case len(j.Hosts) == 0:
		return nil, failure("--without names all nodes: leave it out for those that are up")
	case s.Equal(&servicefile.Service{Mode: servicefile.Run}):
		return nil, nil
	}
	return s, s.Check()
}

func (a *app) move([]target) int {
	j, _, code := a.serviceJob("move")
	if code != 0 {
		return code
	}
	var to string
	var err error
	if len(a.opts.targets) == 2 {
		to, err = hostAmong(j, a.opts.targets[1])
	}
	if err == nil {
		err = j.Move(to)
	}
	return a.report(err)
}

func (a *app) serviceNode([]target) int {
	if err := service.Serve(a.stdin, a.stdout, a.setup.path); err != nil {
		return a.refuse(exitExecute, err, "Run 'urbdadm service' instead.")
	}
	return 0
}

func (a *app) promoter([]target) int {
	if len(a.opts.targets) != 1 || a.opts.dryRun {
		return a.usageError(failure("promoter takes one resource and has no dry run: give just the name"), "promoter")
	}
	name := a.opts.targets[0]
	if err := service.CheckName(name); err != nil {
		return a.usageError(err, "promoter")
	}
	quit, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return a.report(promoter.Run(quit, name, a.setup.path, a.journalLog()))
}

func serviceOf(resource string) *health.Service { return health.ServiceOf(servicefile.Look(resource)) }

// serviceText is the service of a resource as "health --all-nodes" compares it.
func serviceText(resource string) string {
	s, _ := servicefile.Read(resource) // The node's own health tells of a file that cannot be read.
	if s == nil {
		return "none"
	}
	text, _ := json.Marshal(s) // It has been read as JSON.
	return string(text)
}
