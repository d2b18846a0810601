package adm

import (
	"strconv"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/provision"
)

func init() {
	addCommand(command{name: "init", scope: scopeNone, noConfig: true, run: (*app).initResource,
		usage:   "RESOURCE HOST:{DISK|none} HOST:{DISK|none}...",
		help:    "set up a new resource on all its nodes through ssh, after showing the plan and asking",
		example: "init demo alpha:/dev/sdb beta:/dev/sdb gamma:none",
		extra: []cmdOption{
			{name: "keep-data", arg: getopt.Required, help: "Keep the data on the disk of this HOST, and copy them over the other disks."},
			{name: "overwrite", arg: getopt.Required, help: "Destroy the data on the disk of this HOST. With --keep-data for the same HOST, destroy only those on its meta disk."},
			{name: "meta-disk", arg: getopt.Required, help: "Give HOST:DEVICE to put the meta data of that node on a device of their own, and not on the end of its disk."},
			{name: "address", arg: getopt.Required, help: "Give HOST:ADDRESS to replicate over that IP address, and not over the one that ssh uses."},
			{name: "port", arg: getopt.Required, help: "Use this TCP port. The default is the first from 7789 on that is free on all nodes."},
			{name: "minor", arg: getopt.Required, help: "Use this N of /dev/drbdN. The default is the first from 1 on that is free on all nodes."},
			{name: "print", arg: getopt.None, help: "Print the configuration, and change nothing."},
			{name: "yes", arg: getopt.None, help: "Carry the plan out without asking."},
		}})
	addCommand(command{name: "init-node", class: classExpert, scope: scopeNone, noConfig: true, run: (*app).initNode,
		help: "do one node's part of init, apply or destroy, which run this command through ssh", example: "init-node"})
}

func (a *app) initResource([]target) int {
	spec, err := a.initSpec()
	if err != nil {
		return a.usageError(err, "init")
	}
	if err := provision.Run(spec, a.planMode(), a.streams()); err != nil {
		return a.report(err)
	}
	return 0
}

func (a *app) planMode() provision.Mode {
	switch {
	case a.has("print"):
		return provision.Print
	case a.opts.dryRun:
		return provision.PlanOnly
	case a.has("yes"):
		return provision.Yes
	}
	return provision.Ask
}

func (a *app) streams() provision.Streams {
	return provision.Streams{In: a.stdin, Out: a.stdout, Err: a.stderr}
}

func (a *app) initSpec() (*provision.Spec, error) {
	if a.opts.configFile != "" {
		return nil, failure("init writes into the configuration of each node and takes no --config-file: leave it out. --print prints the resource for a file of your own")
	}
	spec, err := provision.ParseSpec(a.opts.targets)
	if err != nil {
		return nil, err
	}
	return spec, a.readNodeOptions(spec)
}

func (a *app) readNodeOptions(spec *provision.Spec) (err error) {
	for _, p := range a.opts.passOn {
		switch p.name {
		case "keep-data":
			err = spec.KeepData(p.value)
		case "overwrite":
			err = spec.Overwrite(p.value)
		case "meta-disk":
			err = spec.SetMetaDisk(p.value)
		case "address":
			err = spec.SetAddress(p.value)
		case "port":
			spec.Port, err = numberWithin(p.value, 1, 65535)
		case "minor":
			spec.Minor, err = numberWithin(p.value, 0, 1<<20-1)
		}
		if err != nil {
			return failure("--%s: %w", p.name, err)
		}
	}
	return nil
}

func numberWithin(text string, least, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		return 0, failure("'%s' is out of range: write a number from %d to %d", text, least, most)
	}
	return n, nil
}

func (a *app) initNode([]target) int {
	if err := provision.Serve(a.stdin, a.stdout); err != nil {
		return a.refuse(exitExecute, err, "Run 'urbdadm init' instead.")
	}
	return 0
}
