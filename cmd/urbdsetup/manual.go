package main

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/manual"
)

// manual describes urbdsetup by its own tables.
func (t *tool) manual() *manual.Program {
	p := &manual.Program{Objects: t.objects, Page: manual.Page{
		Name: "urbdsetup", Section: 8, Summary: "configure and ask the urbd daemon",
		Synopsis: []string{"urbdsetup COMMAND ARGUMENT... [OPTION...]"},
		Parts: []manual.Part{
			{Title: "Description", Text: []string{
				"Each call is one request to the daemon. urbdadm(8) makes them out of a configuration; by hand this program is for questions. It takes the place of DRBD's drbdsetup: command line, output and exit codes are the same.",
			}},
			{Title: "Exit status", Items: []manual.Item{
				{Term: "0", Text: "done"}, {Term: "5", Text: "time-out of a wait command"}, {Term: "10", Text: "there is no such object, or the request was refused"},
				{Term: "11 to 17", Text: "the state does not allow the change"}, {Term: "20", Text: "wrong usage, or no daemon"}}},
		},
		See: []string{"urbdadm(8)", "urbd.conf(5)"},
	}}
	for i := range commands {
		p.Commands = append(p.Commands, commands[i].manual())
	}
	return p
}

func (c *command) manual() manual.Command {
	out := manual.Command{Name: c.name, Arguments: c.argumentText(), Help: c.summary, Hidden: c.hidden}
	if c.setDefaults {
		out.Options = append(out.Options, manual.Option{Name: "set-defaults", Help: manual.FlagHelp(c.name, "set-defaults")})
	}
	inFile := slices.Contains([]*genl.OptionSet{genl.ResourceOptions, genl.DiskOptions, genl.DeviceOptions, genl.PeerDeviceOptions, genl.NetOptions}, c.options)
	if inFile {
		out.Help += " urbd.conf(5) explains the options."
	}
	for _, o := range c.optionList() {
		words := o.SymbolNames()
		if o.Kind == genl.Boolean {
			words = []string{"yes", "no"}
		}
		out.Options = append(out.Options, manual.Option{Name: o.Name, Value: "VALUE", Maybe: o.Kind == genl.Boolean, Help: cmp.Or(o.Help, manual.FlagHelp(c.name, o.Name)), Words: words, Other: inFile})
	}
	for _, f := range c.flags {
		o := manual.Option{Name: f.name, Short: f.short, Maybe: f.arg == getopt.Optional, Help: manual.FlagHelp(c.name, f.name)}
		if f.arg != getopt.None {
			o.Value = "VALUE"
		}
		out.Options = append(out.Options, o)
	}
	return out
}

// objects lists what a command may be about: its first argument, from the daemon.
func (t *tool) objects(name string) (all []string) {
	c := findCommand(name)
	var err error
	if t.client, err = netlink.Dial(); err != nil || len(c.args) == 0 {
		return nil
	}
	defer t.client.Close()
	s := stream{client: t.client}
	if _, err := s.reload(); err != nil {
		return nil
	}
	for _, r := range s.model.resources {
		if c.args[0] == "resource" {
			all = append(all, r.Name)
			continue
		}
		for _, d := range r.Devices {
			all = append(all, strconv.FormatUint(uint64(d.Minor), 10))
		}
	}
	slices.SortFunc(all, strings.Compare)
	return all
}
