package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
	"github.com/urbd/urbd/replication/md"
)

// This file has the advice that follows a refusal, and tells the user what to do next. The refusal itself has the words
// of drbdmeta.

const commandLine = "Write the command as in 'urbdmeta 1 v09 /dev/sdb internal dump-md', or let urbdadm do that: 'urbdadm dump-md' with the name of a resource."

// underDRBDName reports whether the tool was called as drbdmeta. It then keeps to DRBD's words,
// because the programs that call it so may match them.
func (e *env) underDRBDName() bool { return strings.HasPrefix(filepath.Base(e.argv[0]), "drbd") }

// actsAsDRBDMeta reports whether the caller expects the defaults of drbdmeta where those of urbdmeta differ.
func (e *env) actsAsDRBDMeta() bool { return e.underDRBDName() || e.isForDRBDAdm }

// nextStep returns what to do about any error of a command.
func (c *call) nextStep(err error) string {
	otherwise := "Remove that cause, and repeat the command."
	if bad, ok := errors.AsType[*md.Error](err); ok {
		otherwise = c.adviseOnMetaData(bad.Problem)
		if bad.Steps != "" {
			otherwise = "Only if that DRBD cannot be run any more, give up what it has noted: " + c.commandFor("clear-unknown-flags")
		}
	} else if c.dev != nil {
		otherwise = fmt.Sprintf("Check that %s is the right disk, and that 'dmesg' shows no errors of it.", c.device)
	}
	return refusal.Next(err, otherwise)
}

// volume returns the name of the volume as urbdadm takes it, if urbdadm has called the tool.
func volume() string { return os.Getenv("URBD_VOLUME") }

// commandFor returns the line that runs another command on the same meta data.
func (c *call) commandFor(command string) string {
	if name := volume(); name != "" {
		return "urbdadm " + command + " " + name
	}
	if command == "create-md" && c.version == md.V09 {
		command += " MAX_PEERS"
	}
	return "urbdmeta " + strings.Join(c.where, " ") + " " + command
}

// adviseOnMetaData says what to do about meta data that cannot be used. It advises new ones
// only where it has found none.
func (c *call) adviseOnMetaData(problem md.Problem) string {
	switch problem {
	case md.NoSignature:
		return fmt.Sprintf("Check that %s is the right disk. If it has grown, '%s' looks for the meta data. Only if it is new, run: %s",
			c.device, c.commandFor("check-resize"), c.commandFor("create-md"))
	case md.UnknownVersion:
		return fmt.Sprintf("The meta data on %s have another format than was named. Name theirs (v08 or v09), or let '%s' offer to convert them.", c.device, c.commandFor("create-md"))
	case md.TooSmall:
		return fmt.Sprintf("Make %s larger, or name another device for the meta data.", c.device)
	case md.WrongNode:
		return fmt.Sprintf("Check that %s is the disk of this node, and that its node-id in the configuration has not changed.", c.device)
	case md.Unclean:
		return fmt.Sprintf("The volume is up, or its node has crashed. If it is not up, run: %s", c.commandFor("apply-al"))
	case md.Shrunk:
		return fmt.Sprintf("Give %s its former size again, before anything else is written to it.", c.device)
	case md.UnknownFeature:
		return fmt.Sprintf("Install the later release of urbd or DRBD that has written these meta data, or give up its features: %s", c.commandFor("clear-unknown-flags"))
	}
	return fmt.Sprintf("Do not overwrite these meta data before you know that another node has good data. Check 'disk' and 'meta-disk' in the configuration, and look at them: %s", c.commandFor("dump-superblock"))
}

// adviseOnOpen says what to do about a device that cannot be opened.
func (c *call) adviseOnOpen(err error) string {
	if name := volume(); name != "" {
		return refusal.Next(err, fmt.Sprintf("Compare 'disk' and 'meta-disk' of %s in the configuration with what 'lsblk' lists.", name))
	}
	return refusal.Next(err, "Name the device with the meta data as the third argument. 'lsblk' lists the disks.")
}

func (c *call) adviseOnArgument() string {
	return fmt.Sprintf("Give the command one argument: %s %s", c.cmd.name, c.cmd.args)
}

func adviseOnCommand(typed string) string {
	var names []string
	for _, cmd := range commandTable {
		names = append(names, cmd.name)
	}
	return spelling.Suggest("", typed, names) + "'urbdmeta --help' lists the commands."
}

func adviseOnOption(typed string) string {
	var names []string
	for _, o := range optionTable {
		names = append(names, o.name)
	}
	return spelling.Suggest("--", typed, names) + "'urbdmeta --help' lists the options."
}
