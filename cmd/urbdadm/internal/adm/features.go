package adm

import (
	"slices"

	"github.com/urbd/urbd/control/config"
	backup "github.com/urbd/urbd/internal/backup/verbs"
	checksums "github.com/urbd/urbd/internal/checksums/verbs"
	"github.com/urbd/urbd/internal/health"
	healthverbs "github.com/urbd/urbd/internal/health/verbs"
	notify "github.com/urbd/urbd/internal/notify/verbs"
	"github.com/urbd/urbd/internal/ondisk/nohandler"
	"github.com/urbd/urbd/internal/proc/systemd"
	provision "github.com/urbd/urbd/internal/provision/verbs"
	scrub "github.com/urbd/urbd/internal/scrub/verbs"
	service "github.com/urbd/urbd/internal/service/verbs"
	"github.com/urbd/urbd/internal/verb"
	view "github.com/urbd/urbd/internal/view/verbs"
)

// This file adds the commands that other packages implement, such as init, backup and health. Each is a verb.Verb, and
// reaches the configuration and urbdadm's messages through the interface verb.Tool, which featureTool implements.

func init() {
	for _, v := range slices.Concat(agentVerbs(), backup.All, checksums.All, healthverbs.All, notify.All, provision.All, scrub.All, service.All, view.All) {
		c := command{name: v.Name, noConfig: true, usage: v.Usage, help: v.Help, details: v.Details, example: v.Example, usageCode: v.UsageCode,
			run: func(a *app, _ []target) int { return v.Run(a.callOf(&v)) }}
		if v.IsExpert {
			c.class = classExpert
		}
		if v.TakesResources {
			c.scope = scopeResource
		}
		for _, o := range v.Options {
			c.extra = append(c.extra, cmdOption{name: o.Name, arg: o.Arg, help: o.Help, task: o.Task})
		}
		addCommand(c)
	}
}

// callOf returns the command line as a feature's verb gets it.
func (a *app) callOf(v *verb.Verb) *verb.Call {
	return &verb.Call{Tool: featureTool{a, v}, Options: a.given(), Verb: v, Program: a.name, Setup: a.setup.path, ConfigFile: a.opts.configFile,
		Words: a.opts.targets, DryRun: a.opts.dryRun, IsVerbose: a.opts.verbose > 0, In: a.stdin, Out: a.stdout, Err: a.stderr}
}

// given returns the options that are not urbdadm's own.
func (a *app) given() (all verb.Options) {
	for _, p := range a.opts.passOn {
		all = append(all, verb.Given{Name: p.name, Value: p.value})
	}
	return all
}

// configuration returns what has been loaded.
func (a *app) configuration() verb.Config {
	return verb.Config{Resources: a.conf, Node: a.node, IsLocal: a.isLocal, IsStacked: a.opts.stacked}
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

// featureTool implements verb.Tool.
type featureTool struct {
	a *app
	v *verb.Verb
}

func (t featureTool) UsageError(err error) int { return t.a.usageError(err, t.v.Name) }
func (t featureTool) Report(err error) int     { return t.a.report(err) }
func (t featureTool) Advise(text string)       { t.a.advise(text) }

func (t featureTool) Refuse(code int, err error, otherwise string) int {
	return t.a.refuse(code, err, otherwise)
}

func (t featureTool) Node() (string, error) {
	err := t.a.findNode()
	return t.a.node, err
}

func (t featureTool) LoadConfig() (verb.Config, error) {
	t.a.sources = nohandler.Note{} // A unit reads the configuration again and again.
	err := t.a.loadIfConfigured()
	return t.a.configuration(), err
}

func (t featureTool) NeedConfig() (verb.Config, int) {
	if err := t.a.readConfig(); err != nil {
		return verb.Config{}, t.a.refuseConfig(err)
	}
	return t.a.configuration(), 0
}

func (t featureTool) Find(word string) (verb.Local, error) {
	found, err := t.a.find(word)
	return verb.Local{Res: found.res, Host: found.host, Node: found.node}, err
}

func (t featureTool) Remarks() []config.Warning {
	return slices.Concat(t.a.conf.Warnings, t.a.unusedSecrets())
}

func (t featureTool) Compare(which string) (func(string) *health.Comparison, error) {
	shown, err := t.a.runningResources(which)
	notEnabled := systemd.StartedButNotEnabled("urbd@*.service")
	return func(name string) *health.Comparison {
		switch l := t.a.configuration().Local(name); {
		case shown[name] == nil:
			return &health.Comparison{WhyUnknown: "it has gone down meanwhile"}
		case l.Res == nil:
			return &health.Comparison{IsAbsent: true}
		default:
			return t.a.compareWithFile(targetOf(l), shown[name], notEnabled)
		}
	}, err
}

// targetOf returns the target that is a whole resource.
func targetOf(l verb.Local) target {
	return target{local: local{l.Res, l.Host, l.Node}, name: l.Res.Name}
}
