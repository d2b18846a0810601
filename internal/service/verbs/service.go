package verbs

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/verb"
)

var serviceVerb = verb.Verb{Name: "service", Run: run(command.service), Usage: "RESOURCE [history|pause|stop|resume|remove]",
	Help:    "set up mounts, addresses and units that move to another node when theirs fails, or show them",
	Example: "service db --mount /srv/db --address 192.0.2.10/24 --unit postgresql@15-main",
	Details: "With --mount, --address and --unit, each of which may be repeated, it shows its plan, asks, and sets up all nodes through ssh. " +
		"With only the resource it shows the service, and history shows when it has moved and why. pause leaves the service as it is, whatever happens, so that you can work on its units. " +
		"stop stops it on all nodes, resume ends a pause or a stop, and remove takes it from all nodes. The resource needs three nodes, or two and a witness, with 'quorum majority' and protocol C, as init sets them. A resource with a single node can have a service too.",
	Options: []verb.Option{
		{Name: "mount", Arg: getopt.Required, Help: "Mount a volume on this folder: [VOLUME:]DIR[:OPTIONS]. Without a number it is the next volume."},
		{Name: "key-file", Arg: getopt.Required, Help: "Open LUKS with this key before the mount, and close it afterwards: [VOLUME:]FILE. Without a number it is for all mounts."},
		{Name: "address", Arg: getopt.Required, Help: "Move this IP address with the service: ADDRESS/LENGTH[@INTERFACE]."},
		{Name: "unit", Arg: getopt.Required, Help: "Start this unit of systemd. Several units start in the order in which they are given."},
		{Name: "shared", Arg: getopt.Required, Help: "Leave this enabled UNIT on all nodes, although a unit of the service wants it."},
		{Name: "check", Arg: getopt.Required, Help: "Run this COMMAND every few seconds, and move the service when it fails or hangs three times in a row."},
		{Name: "on-diskless", Arg: getopt.None, Help: "Let a node without a disk run the service when no node with a disk does."},
		{Name: "stop-timeout", Arg: getopt.Required, Help: "Demote by force when a stop has taken so many seconds. The default is 120."},
		{Name: "reboot-if-stuck", Arg: getopt.None, Help: "Reset a node at once, without a shutdown, if the forced demotion does not end the stop either."},
		{Name: "without", Arg: getopt.Required, Help: "Leave out this NODE, which is down. Repeat the command when it is back."},
		{Name: "yes", Arg: getopt.None, Help: "Carry the plan out without asking."},
	}}

var moveVerb = verb.Verb{Name: "move", Run: run(command.move), Usage: "RESOURCE [NODE]", Example: "move db beta",
	Help:    "hand the service, or else the role of the Primary, to another node, and take it back if that fails",
	Details: "Type it on any node. Without NODE it chooses a node with an UpToDate disk. The service does not return by itself."}

var promoterVerb = verb.Verb{Name: "promoter", IsExpert: true, Run: run(command.promoter), Usage: "RESOURCE",
	Help: "run the service of a resource while this node is Primary; the unit urbd-promoter@ runs this command", Example: "promoter db"}

// serviceJob returns the job for the resource of the first word, or an exit code that is not 0.
func (c command) serviceJob() (*service.Job, verb.Local, int) {
	t, hosts, code := c.OnAllNodes()
	if code != 0 {
		return nil, t, code
	}
	if err := service.CheckName(t.Res.Name); err != nil {
		return nil, t, c.UsageError(err)
	}
	return &service.Job{Resource: t.Res.Name, Hosts: hosts, Yes: c.Has("yes"), DryRun: c.DryRun, In: c.In, Out: c.Out, Err: c.Err}, t, 0
}

func (c command) service() int {
	j, t, code := c.serviceJob()
	if code != 0 {
		return code
	}
	want, err := c.serviceOptions(j, t)
	action := strings.ToLower(strings.Join(c.Words[1:], ""))
	mode, isMode := map[string]servicefile.Mode{"pause": servicefile.Paused, "stop": servicefile.Stopped, "resume": servicefile.Run}[action]
	switch {
	case err != nil:
	case action == "" && want != nil:
		return c.Report(j.Set(want))
	case action == "" || action == "show" && want == nil:
		return c.Report(j.Show())
	case !isMode && action != "remove" && action != "history":
		err = fmt.Errorf("%q is no action: write history, pause, stop, resume or remove", action)
	case want != nil:
		err = fmt.Errorf("%s takes no parts of a service: leave them out", action)
	case action == "history":
		return c.Report(j.ShowHistory())
	case isMode:
		return c.Report(j.SetMode(mode))
	default:
		return c.Report(j.Remove())
	}
	return c.UsageError(err)
}

// serviceOptions returns the service that the options describe, or nil if they describe none. It takes the nodes of
// --without out of j.
func (c command) serviceOptions(j *service.Job, t verb.Local) (want *servicefile.Service, err error) {
	var volumes []uint32
	for _, v := range t.Host.Volumes {
		volumes = append(volumes, uint32(v.VNR))
	}
	slices.Sort(volumes)
	s := &servicefile.Service{Mode: servicefile.Run}
	for _, p := range c.Options {
		switch p.Name {
		case "mount":
			err = service.AddMount(s, p.Value, volumes)
		case "address":
			err = service.AddAddress(s, p.Value)
		case "unit":
			s.Units = append(s.Units, service.UnitName(p.Value))
		case "shared":
			j.Shared = append(j.Shared, service.UnitName(p.Value))
		case "check":
			if s.CheckCommand != "" || strings.TrimSpace(p.Value) == "" {
				err = errors.New("it takes one command: give one such as 'pg_isready', or join several with &&")
			}
			if shell.HasBlank(p.Value) {
				err = errors.New("a backup does not hold the values and arguments of a check: write them in the place of " + shell.Blank)
			}
			s.CheckCommand = p.Value
		case "on-diskless":
			s.OnDiskless = true
		case "reboot-if-stuck":
			s.RebootIfStuck = true
		case "stop-timeout":
			s.StopSeconds, err = verb.NumberWithin(p.Value, 1, 86400)
		case "without":
			var host string
			host, err = verb.HostAmong(j.Resource, j.Hosts, p.Value)
			j.Hosts = slices.DeleteFunc(j.Hosts, func(h string) bool { return h == host })
		}
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", p.Name, err)
		}
	}
	for _, p := range c.Options { // A key may stand before its mount.
		if p.Name != "key-file" {
			continue
		}
		if err := service.AddKeyFile(s, p.Value); err != nil {
			return nil, fmt.Errorf("--%s: %w", p.Name, err)
		}
	}
	switch {
	case len(j.Hosts) == 0:
		return nil, errors.New("--without names all nodes: leave it out for those that are up")
	case s.Equal(&servicefile.Service{Mode: servicefile.Run}) && len(j.Shared) == 0:
		return nil, nil
	}
	return s, s.Check()
}

func (c command) move() int {
	j, _, code := c.serviceJob()
	if code != 0 {
		return code
	}
	var to string
	var err error
	if len(c.Words) == 2 {
		to, err = verb.HostAmong(j.Resource, j.Hosts, c.Words[1])
	}
	if err == nil {
		err = j.Move(to)
	}
	return c.Report(err)
}

func (c command) promoter() int {
	if len(c.Words) != 1 || c.DryRun {
		return c.UsageError(errors.New("promoter takes one resource and has no dry run: give just the name"))
	}
	name := c.Words[0]
	if err := service.CheckName(name); err != nil {
		return c.UsageError(err)
	}
	quit, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return c.Report(promoter.Run(quit, name, c.Setup, c.JournalLog()))
}
