package verbs

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/create"
	"github.com/urbd/urbd/internal/verb"
)

var initVerb = verb.Verb{Name: "init", Run: run(command.initResource),
	Usage:   "RESOURCE HOST:{DISK|none} HOST:{DISK|none}...",
	Help:    "set up a new resource on all its nodes through ssh, after showing the plan and asking",
	Example: "init demo alpha:/dev/sdb beta:/dev/sdb gamma:none",
	Options: []verb.Option{
		{Name: "keep-data", Arg: getopt.Required, Help: "Keep the data on the disk of this HOST, and copy them over the other disks. Without it, all disks are filled with zeroes."},
		{Name: "overwrite", Arg: getopt.Required, Help: "Destroy the data on the disk of this HOST. With --keep-data for the same HOST, destroy only those on its meta disk."},
		{Name: "meta-disk", Arg: getopt.Required, Help: "Give HOST:DEVICE to put the meta data of that node on a device of their own, and not on the end of its disk."},
		noChecksums,
		{Name: "address", Arg: getopt.Required, Help: "Give HOST:ADDRESS to replicate over that IP address, and not over the one that ssh uses."},
		{Name: "port", Arg: getopt.Required, Help: "Use this TCP port. The default is the first from 7789 on that is free on all nodes."},
		{Name: "minor", Arg: getopt.Required, Help: "Use this N of /dev/drbdN. The default is the first from 1 on that is free on all nodes."},
		{Name: "option", Arg: getopt.Required, Help: "Give NAME=VALUE to write an option of the sections options, net or disk into the file."},
		{Name: "witness", Arg: getopt.Required, Help: "Give two nodes the witness at this HOST[:PORT] as their third vote. Write 'calls' for one that they cannot dial."},
		token, tokenFile,
		{Name: "from", Arg: getopt.Required, Help: "Restore the newest backup at this DESTINATION, which is [HOST:]FOLDER or restic:REPOSITORY, and take over its options and its service, which stays off. Name a node once for each volume. One node is enough."},
		{Name: "state", Arg: getopt.Required, Help: "With --from, take the backup with this name or number."},
		{Name: "data-only", Arg: getopt.None, Help: "With --from, leave out the options, the handlers and the service that the backup holds."},
		verb.KeyOptions[0], verb.KeyOptions[1],
		{Name: "print", Arg: getopt.None, Help: "Print the configuration, and change nothing."},
		{Name: "yes", Arg: getopt.None, Help: "Carry the plan out without asking."},
	}}

func (c command) initResource() int {
	spec, err := c.initSpec()
	if err != nil {
		return c.UsageError(err)
	}
	if err := create.Run(spec, c.planMode(), c.streams()); err != nil {
		return c.Report(err)
	}
	return 0
}

func (c command) planMode() provision.Mode {
	switch {
	case c.Has("print"):
		return provision.Print
	case c.DryRun:
		return provision.PlanOnly
	case c.Has("yes"):
		return provision.Yes
	}
	return provision.Ask
}

func (c command) streams() provision.Streams {
	return provision.Streams{In: c.In, Out: c.Out, Err: c.Err}
}

func (c command) initSpec() (*provision.Spec, error) {
	if c.ConfigFile != "" {
		return nil, errors.New("init writes into the configuration of each node and takes no --config-file: leave it out. --print prints the resource for a file of your own")
	}
	spec, err := c.parseInit()
	if err != nil {
		return nil, err
	}
	if spec.Witness, err = c.wantedWitness(); err != nil {
		return nil, err
	}
	return spec, c.readNodeOptions(spec)
}

func (c command) parseInit() (*provision.Spec, error) {
	if len(c.All("from")) == 0 {
		if len(c.All("state")) > 0 || c.Has("data-only") {
			return nil, errors.New("--state and --data-only need --from: add that, or leave them out")
		}
		if password, env := c.KeyFiles(); password+env != "" {
			return nil, errors.New("--password-file and --env-file need --from: add that, or leave them out")
		}
		return provision.ParseSpec(c.Words)
	}
	place, err := backup.FindDestination(c.First("from"))
	if err == nil {
		place, err = place.WithKeys(c.KeyFiles())
	}
	if err != nil {
		return nil, fmt.Errorf("--from: %w", err)
	}
	line := terminal.NewLine(c.Err)
	progress := func(step string, done, total int64) {
		if total > 0 {
			step = fmt.Sprintf("%s: %d %%", step, done/((total+99)/100))
		}
		line.Set(step)
	}
	return provision.ParseSpecFromBackup(c.Words, &provision.BackupSource{Location: place, Backup: c.First("state"), DataOnly: c.Has("data-only"), Progress: progress})
}

func (c command) readNodeOptions(spec *provision.Spec) (err error) {
	for _, p := range c.Options {
		switch p.Name {
		case "keep-data":
			if !spec.KeepsNewSpace { // The option of apply names no host.
				err = spec.KeepData(p.Value)
			}
		case "overwrite":
			err = spec.Overwrite(p.Value)
		case "meta-disk":
			err = spec.SetMetaDisk(p.Value)
		case "no-checksums":
			spec.NoChecksums = true
		case "address":
			err = spec.SetAddress(p.Value)
		case "option":
			err = spec.SetOption(p.Value)
		case "port":
			spec.Port, err = verb.NumberWithin(p.Value, 1, 65535)
		case "minor":
			spec.Minor, err = verb.NumberWithin(p.Value, 0, 1<<20-1)
		}
		if err != nil {
			return fmt.Errorf("--%s: %w", p.Name, err)
		}
	}
	return nil
}
