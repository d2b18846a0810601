// Package verbs has urbdadm's verb checksums. Package replication/checksum has the rules of stored checksums.
package verbs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/verb"
)

// All are the verbs of this feature.
var All = []verb.Verb{checksumsVerb}

var checksumsVerb = verb.Verb{Name: "checksums", Run: run, TakesResources: true,
	Usage:   "RESOURCE[/VOLUME]",
	Help:    "show the stored checksums of this node's disks, or add, forget or remove them",
	Example: "checksums r0 --add",
	Details: "A disk with checksums detects silent corruption of a block, reads that block from a peer, and is repaired. " +
		"They take 0.1 % of the disk. The volume stays in use while they are added or removed.",
	Options: []verb.Option{
		{Name: "add", Arg: getopt.None, Help: "Give the disks of all nodes checksums, through ssh. A disk that lacks the room says how much it needs."},
		{Name: "remove", Arg: getopt.None, Help: "Take the checksums from the disks of all nodes, through ssh. The volume may then grow over their room."},
		{Name: "only-here", Arg: getopt.None, Help: "With --add or --remove, change only the disks of this node."},
		{Name: "forget", Arg: getopt.None, Help: "Forget all checksums of this node's disks, and compute them again. It is for a lower disk that was written directly."},
		{Name: "copy-out", Arg: getopt.Required, Help: "Write each disk's copy of the block at this OFFSET in bytes to a file, even if it fails its checksum."},
		{Name: "to", Arg: getopt.Required, Help: "With --copy-out, put the files into this FOLDER."},
		{Name: "accept", Arg: getopt.Required, Help: "Let this node's copy of the block at this OFFSET count as good, if no disk has a good copy."},
		{Name: "length", Arg: getopt.Required, Help: "With --copy-out or --accept, take all blocks in a range of this SIZE, such as 64K."},
		{Name: "yes", Arg: getopt.None, Help: "With --accept, do not ask."},
	}}

var modes = verb.Modes{"": nil, "add": {"only-here"}, "remove": {"only-here"}, "forget": nil, "copy-out": {"to", "length"}, "accept": {"length", "yes"}}

// command is one run of the verb.
type command struct {
	*verb.Call
	resource string
	volume   int // It is -1 for all volumes.
}

func run(call *verb.Call) int {
	c := &command{Call: call}
	mode, err := c.Mode(modes)
	if err == nil {
		err = c.readTarget()
	}
	if err != nil {
		return c.UsageError(err)
	}
	switch mode {
	case "":
		return c.show()
	case "copy-out", "accept":
		return c.salvage(mode)
	case "forget":
		return c.changeHere(mode)
	}
	return c.change(mode)
}

func (c *command) readTarget() error {
	if len(c.Words) != 1 || c.Words[0] == "all" || strings.Contains(c.Words[0], ":") {
		return errors.New("name one resource or volume, as in 'checksums r0' or 'checksums r0/1'")
	}
	var number string
	var hasVolume bool
	if c.resource, number, hasVolume = strings.Cut(c.Words[0], "/"); !hasVolume {
		c.volume = -1
		return nil
	}
	n, err := strconv.ParseUint(number, 10, 16)
	if err != nil {
		return fmt.Errorf("%q is no number of a volume: write it as in %s/0", number, c.resource)
	}
	c.volume = int(n)
	return nil
}

// devices returns the volumes that the command is about, as this node's daemon has them.
func (c *command) devices() (all []control.Device, _ error) {
	found, err := client.ExamineNamed(c.resource)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%s is not up on this node. Run 'urbdadm up %[1]s' first", c.resource)
	}
	for _, d := range found[0].Devices {
		if c.volume < 0 || int(d.Volume) == c.volume {
			all = append(all, d)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s is no volume on this node. 'urbdadm status %s' lists them", c.Words[0], c.resource)
	}
	return all, nil
}

// refuse reports an error that has come before any change on this node.
func (c *command) refuse(err error) int {
	code := c.Report(err)
	fmt.Fprintln(c.Err, verb.NothingDone)
	return code
}

// nameOf returns a volume as an argument of urbdadm.
func (c *command) nameOf(d *control.Device) string { return fmt.Sprintf("%s/%d", c.resource, d.Volume) }
