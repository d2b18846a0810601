package adm

import (
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/provision"
)

func init() {
	yes := cmdOption{name: "yes", arg: getopt.None, help: "Carry the plan out without asking."}
	addCommand(command{name: "apply", scope: scopeNone, noConfig: true, run: (*app).applyChange,
		usage:   "RESOURCE [HOST:{DISK|none} HOST:{DISK|none}...]",
		help:    "give a resource exactly these nodes and disks, or this node's file, through ssh, after showing the plan and asking",
		example: "apply demo alpha:/dev/sdb beta:/dev/sdc gamma:none",
		extra: []cmdOption{
			{name: "overwrite", arg: getopt.Required, help: "Destroy the data on the new disk of this HOST."},
			{name: "meta-disk", arg: getopt.Required, help: "Give HOST:DEVICE to put the meta data of that node on a device of their own. A node keeps the meta disk that it has."},
			{name: "address", arg: getopt.Required, help: "Give HOST:ADDRESS to have a new node replicate over that IP address, and not over the one from which it reaches the others."},
			{name: "port", arg: getopt.Required, help: "Use this TCP port on the new nodes. The default is the port of the other nodes."},
			yes,
		}})
	addCommand(command{name: "destroy", scope: scopeNone, noConfig: true, run: (*app).destroyResource,
		usage:   "RESOURCE",
		help:    "remove a resource from all its nodes through ssh, after showing the plan and asking",
		example: "destroy demo",
		extra: []cmdOption{
			{name: "wipe", arg: getopt.None, help: "Overwrite the data on all disks with zeroes."},
			{name: "without", arg: getopt.Required, help: "Leave out this HOST, which is gone for good."},
			yes,
		}})
}

func (a *app) applyChange([]target) int {
	spec, err := a.changeSpec()
	if err != nil {
		return a.usageError(err, "apply")
	}
	if err := provision.Apply(spec, a.planMode(), a.streams()); err != nil {
		return a.report(err)
	}
	return 0
}

func (a *app) changeSpec() (*provision.Spec, error) {
	if a.opts.configFile != "" {
		return nil, failure("%s works on the configuration of each node and takes no --config-file: leave it out", a.opts.command)
	}
	spec, err := provision.ParseChange(a.opts.targets)
	switch {
	case err != nil:
		return nil, err
	case len(spec.Nodes) > 0:
		return spec, a.readNodeOptions(spec)
	case a.has("meta-disk") || a.has("address") || a.has("port"):
		return nil, failure("without nodes, the file says which addresses and meta disks they have: write them there")
	}
	spec.Overwritten = a.allValues("overwrite")
	return spec, nil
}

// allValues returns the values of an option that may be given more than once.
func (a *app) allValues(name string) (all []string) {
	for _, p := range a.opts.passOn {
		if p.name == name {
			all = append(all, p.value)
		}
	}
	return all
}

func (a *app) destroyResource([]target) int {
	if len(a.opts.targets) != 1 {
		return a.usageError(failure("name one resource, as in 'destroy demo'"), "destroy")
	}
	spec, err := a.changeSpec()
	if err != nil {
		return a.usageError(err, "destroy")
	}
	what := provision.Destruction{Resource: spec.Resource, Wipe: a.has("wipe"), Without: a.allValues("without")}
	if err := provision.Destroy(what, a.planMode(), a.streams()); err != nil {
		return a.report(err)
	}
	return 0
}
