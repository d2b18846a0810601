package verbs

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/apply"
	"github.com/urbd/urbd/internal/provision/destroy"
	"github.com/urbd/urbd/internal/verb"
)

var yes = verb.Option{Name: "yes", Arg: getopt.None, Help: "Carry the plan out without asking."}

var noChecksums = verb.Option{Name: "no-checksums", Arg: getopt.None, Help: "Give the new disks no checksums. By default each has them if it has the room, which is 0.1 % of it."}

var applyVerb = verb.Verb{Name: "apply", Run: run(command.applyChange),
	Usage:   "RESOURCE [HOST:{DISK|none} HOST:{DISK|none}...]",
	Help:    "give a resource exactly these nodes and disks, or this node's file, through ssh, after showing the plan and asking",
	Example: "apply demo alpha:/dev/sdb beta:/dev/sdc gamma:none",
	Details: "It adds, replaces and removes nodes and disks until the resource has exactly those that you name, and grows the volume if all disks have room. " +
		"The volume stays in use, unless the kernel cannot grow it then: the plan says so, and a service is stopped for that moment. Without nodes, it takes this node's file of the resource to all other nodes. Repeat the command if it was interrupted.",
	Options: []verb.Option{
		{Name: "overwrite", Arg: getopt.Required, Help: "Destroy the data on the new disk of this HOST."},
		{Name: "meta-disk", Arg: getopt.Required, Help: "Give HOST:DEVICE to put the meta data of that node on a device of their own. A node keeps the meta disk that it has."},
		noChecksums,
		{Name: "keep-data", Arg: getopt.None, Help: "Do not zero the space by which the volume grows. It then shows what a disk holds there."},
		{Name: "address", Arg: getopt.Required, Help: "Give HOST:ADDRESS to have a new node replicate over that IP address, and not over the one from which it reaches the others."},
		{Name: "port", Arg: getopt.Required, Help: "Use this TCP port on the new nodes. The default is the port of the other nodes."},
		{Name: "witness", Arg: getopt.Required, Help: "Give two nodes the witness at this HOST[:PORT], also in the place of another one. Write 'calls' for one that they cannot dial, and 'none' to remove it. Without nodes, nothing else is changed."},
		token, tokenFile,
		{Name: "force", Arg: getopt.None, Help: "Replace the witness although the nodes are not connected with each other."},
		yes,
	}}

var destroyVerb = verb.Verb{Name: "destroy", Run: run(command.destroyResource),
	Usage:   "RESOURCE",
	Help:    "remove a resource from all its nodes through ssh, after showing the plan and asking",
	Example: "destroy demo",
	Details: "It asks for the name of the resource. The disks lose their meta data and keep their data, so a file system on them can be mounted directly.",
	Options: []verb.Option{
		{Name: "wipe", Arg: getopt.None, Help: "Overwrite the data on all disks with zeroes."},
		{Name: "without", Arg: getopt.Required, Help: "Leave out this HOST, which is gone for good."},
		{Name: "only-here", Arg: getopt.None, Help: "Clean only this node, and ask no other. It is for a node that the others have dropped, or that is cleaned in turn with them."},
		yes,
	}}

func (c command) applyChange() int {
	spec, err := c.changeSpec()
	if err != nil {
		return c.UsageError(err)
	}
	if err := apply.Run(spec, c.planMode(), c.streams()); err != nil {
		return c.Report(err)
	}
	return 0
}

func (c command) changeSpec() (*provision.Spec, error) {
	if c.ConfigFile != "" {
		return nil, fmt.Errorf("%s works on the configuration of each node and takes no --config-file: leave it out", c.Verb.Name)
	}
	spec, err := provision.ParseChange(c.Words)
	if err == nil {
		spec.KeepsNewSpace = c.Has("keep-data")
		spec.Witness, err = c.wantedWitness()
	}
	switch {
	case err != nil:
		return nil, err
	case len(spec.Nodes) > 0:
		return spec, c.readNodeOptions(spec)
	case c.Has("meta-disk") || c.Has("address") || c.Has("port"):
		return nil, errors.New("without nodes, the file says which addresses and meta disks they have: write them there")
	}
	spec.Overwritten, spec.NoChecksums = c.All("overwrite"), c.Has("no-checksums")
	return spec, nil
}

func (c command) destroyResource() int {
	if len(c.Words) != 1 {
		return c.UsageError(errors.New("name one resource, as in 'destroy demo'"))
	}
	spec, err := c.changeSpec()
	if err != nil {
		return c.UsageError(err)
	}
	what := destroy.Options{Resource: spec.Resource, Wipe: c.Has("wipe"), Without: c.All("without"), OnlyHere: c.Has("only-here")}
	if err := destroy.Run(what, c.planMode(), c.streams()); err != nil {
		return c.Report(err)
	}
	return 0
}
