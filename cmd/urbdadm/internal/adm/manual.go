package adm

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/manual"
)

// manualFor answers "help --man", "help --man urbd.conf" and "help --complete".
func (a *app) manualFor(args []string) (ok bool, err error) {
	if len(args) == 2 && args[0] == "--man" && args[1] == "urbd.conf" {
		return true, confPage().Write(a.stdout)
	}
	return a.manual().Serve(args, a.stdout)
}

// manual describes urbdadm by its own tables.
func (a *app) manual() *manual.Program {
	p := &manual.Program{Objects: a.objects, Page: manual.Page{
		Name: "urbdadm", Section: 8, Summary: "administer urbd's resources",
		Synopsis: []string{"urbdadm [OPTION...] COMMAND [OPTION...] {all|RESOURCE...}"},
		Parts: []manual.Part{
			{Title: "Description", Text: []string{
				"urbdadm reads the configuration and runs urbdsetup(8) and urbdmeta(8) for what a command needs. It takes the place of DRBD's drbdadm: command line, output and exit codes are the same.",
				"A RESOURCE may be part of one: r0/1 is a volume, r0:beta the connection to beta, r0:beta/1 both, minor-5 the volume with that device. Options of a command may stand before or behind it.",
			}},
			{Title: "Files", Items: []manual.Item{{Term: strings.Join(config.DefaultFiles, ", "), Text: "the configuration: the first of these that exists"}}},
			{Title: "Exit status", Items: []manual.Item{
				{Term: "0", Text: "done"}, {Term: "1", Text: "wrong usage, or a step of up or adjust has failed"}, {Term: "10", Text: "the configuration is not valid"},
				{Term: "20", Text: "a program could not be run, or took too long"}, {Term: "others", Text: "those of urbdsetup and urbdmeta"}}},
			{Title: "Examples", Text: []string{"  urbdadm create-md r0\n  urbdadm up r0\n  urbdadm primary --force r0"}},
		},
		See: []string{"urbd.conf(5)", "urbdsetup(8)", "urbdmeta(8)"},
	}}
	for _, g := range generalOptions {
		o := manual.Option{Name: g.long, Short: g.short, Help: g.help}
		if g.arg == getopt.Required {
			o.Value = "VALUE"
		}
		p.Options = append(p.Options, o)
	}
	for i := range commands {
		p.Commands = append(p.Commands, commands[i].manual())
	}
	return p
}

func (c *command) manual() manual.Command {
	out := manual.Command{Name: c.name, Help: c.help + ".", Hidden: !c.isMain()}
	if text := cmp.Or(c.details, details[c.name]); text != "" {
		out.Help += " " + text
	}
	if c.scope != scopeNone {
		out.Arguments = "{all|RESOURCE...}"
	}
	if c.usage != "" {
		out.Arguments = c.usage
	}
	for _, g := range c.groups {
		out.Help += " It takes options of the " + config.Options(g)[0].Section.String() + " section, see urbd.conf(5)."
	}
	for _, o := range c.options() {
		opt := manual.Option{Name: o.name, Help: o.help, Words: o.words, Maybe: o.arg == getopt.Optional && o.words != nil,
			Other: !slices.ContainsFunc(c.extra, func(x cmdOption) bool { return x.name == o.name })}
		if o.arg == getopt.Required || opt.Maybe {
			opt.Value = "VALUE"
		}
		out.Options = append(out.Options, opt)
	}
	return out
}

// objects lists what a command may be about, as far as the configuration can be read.
func (a *app) objects(name string) (all []string) {
	quiet := *a
	quiet.stderr = io.Discard
	c := findCommand(name)
	if c.scope == scopeNone || quiet.findNode() != nil || quiet.loadConfig() != nil {
		return nil
	}
	all = append(all, "all")
	for _, t := range quiet.all() {
		if c.scope != scopeOneVolume {
			all = append(all, t.res.Name)
		}
		if c.scope == scopeVolume || c.scope == scopePeerDevice || c.scope == scopeOneVolume {
			for _, v := range t.volumes() {
				all = append(all, t.res.Name+"/"+itoa(v.VNR))
			}
		}
		if c.scope == scopeConnection || c.scope == scopePeerDevice {
			for _, k := range t.links() {
				all = append(all, t.res.Name+":"+k.Peer.Name)
			}
		}
	}
	return all
}

// confPage explains the configuration.
func confPage() *manual.Page {
	p := &manual.Page{Name: "urbd.conf", Section: 5, Summary: "the configuration of urbd's resources", Synopsis: config.DefaultFiles,
		Parts: []manual.Part{
			{Title: "Description", Text: []string{
				"The language is that of DRBD's drbd.conf. The file is the same on all nodes; each finds itself by its host name.",
				"  include \"urbd.d/*.res\";\n\n  resource r0 {\n    net { protocol C; }\n    volume 0 { device minor 1; disk /dev/vg/r0; meta-disk internal; }\n" +
					"    on alpha { node-id 0; address 10.0.0.1:7789; }\n    on beta  { node-id 1; address 10.0.0.2:7789; }\n  }",
				"Options stand in sections of a resource, or in a common section for all resources. A number can have a suffix: K, M, G or T, or s for sectors of 512 bytes.",
			}},
		},
		See: []string{"urbdadm(8)"},
	}
	for _, part := range []struct {
		group config.Group
		title string
	}{
		{config.GroupResource, "options: a resource"}, {config.GroupNet, "net: a connection"}, {config.GroupDisk, "disk: a disk"},
		{config.GroupDevice, "disk: a device"}, {config.GroupPeerDevice, "disk: a resync"},
		{config.GroupStartup, "startup: wait-connect and wait-sync"}, {config.GroupHandler, "handlers: programs that are run"},
	} {
		items := []manual.Item{}
		for _, o := range config.Options(part.group) {
			text := o.About()
			if part.group != config.GroupHandler {
				text = fmt.Sprintf("%s Values: %s.", text, o.Range())
				if def := o.Initial(); def != "" {
					text += " Default: " + def + "."
				}
			}
			items = append(items, manual.Item{Term: o.Name, Text: text})
		}
		p.Parts = append(p.Parts, manual.Part{Title: part.title, Items: items})
	}
	return p
}
