package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/cli/manual"
)

const usageHead = `
USAGE: urbdmeta [OPTIONS] DEVICE FORMAT MD-DEVICE INDEX COMMAND [ARGS]

  DEVICE     minor number, /dev/drbdN, RESOURCE/VOLUME, or - for none
  FORMAT     v08 or v09
  INDEX      internal, flex-external, or 0..255 on a device that volumes share

EXAMPLE:
  urbdmeta 0 v09 /dev/vg/r0 internal create-md 1
  urbdmeta 0 v09 /dev/vg/r0 internal dump-md

COMMANDS:
`

func (c *call) usage(w io.Writer) {
	fmt.Fprint(w, usageHead)
	for _, cmd := range commandTable {
		name := cmd.name
		if cmd.needsID {
			name += " --node-id N"
		}
		if cmd.args != "" {
			name += " " + cmd.args
		}
		if cmd.name == "create-md" && c.underDRBDName() { // Scripts for DRBD look on this line for what create-md can do.
			name += " [--" + strings.Join(optionsOfCreateMD(), "] [--") + "]"
		}
		fmt.Fprintf(w, "  %-34s %s\n", name, cmd.help)
	}
	fmt.Fprint(w, "\nOPTIONS:\n")
	for _, o := range optionTable {
		name := "--" + o.name
		if o.value != "" {
			name += " " + o.value
		}
		if o.short != 0 {
			name = fmt.Sprintf("-%c, %s", o.short, name)
		}
		fmt.Fprintf(w, "  %-34s %s\n", name, o.help)
	}
}

func optionsOfCreateMD() []string {
	names := []string{"al-stripes", "al-stripe-size-kB", "peer-max-bio-size", "initialize-bitmap"}
	for _, rule := range commandsOfOption {
		if slices.Contains(rule.commands, "create-md") {
			names = append(names, rule.options...)
		}
	}
	return names
}

// manual describes urbdmeta by its own tables.
func (e *env) manual() *manual.Program {
	p := &manual.Program{Before: 4, Page: manual.Page{
		Name: "urbdmeta", Section: 8, Summary: "create, show and repair meta data",
		Synopsis: []string{"urbdmeta [OPTION...] DEVICE FORMAT MD-DEVICE INDEX COMMAND [ARGUMENT...]"},
		Parts: []manual.Part{
			{Title: "Description", Text: []string{
				"urbdmeta works on the meta data of a device that no running volume uses. urbdadm(8) runs it with the arguments that follow from the configuration. It takes the place of DRBD's drbdmeta: command line, output and exit codes are the same.",
				"DEVICE is a minor number, /dev/drbdN, RESOURCE/VOLUME, or - for none. FORMAT is v08 or v09. INDEX is internal, flex-external, or 0 to 255 on a device that volumes share.",
			}},
			{Title: "Examples", Text: []string{"  urbdmeta 0 v09 /dev/vg/r0 internal create-md 1\n  urbdmeta 0 v09 /dev/vg/r0 internal dump-md"}},
		},
		See: []string{"urbdadm(8)"},
	}}
	for _, c := range commandTable {
		p.Commands = append(p.Commands, manual.Command{Name: c.name, Arguments: c.args, Help: c.help + "."})
	}
	for _, o := range optionTable {
		p.Options = append(p.Options, manual.Option{Name: o.name, Short: o.short, Value: o.value, Help: o.help})
	}
	return p
}
