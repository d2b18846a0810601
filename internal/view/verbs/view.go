package verbs

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/internal/view/viewer"
)

var viewVerb = verb.Verb{Name: "view", Run: run(command.view), Usage: "RESOURCE -- COMMAND...",
	Help:    "run a command that reads all volumes as they were at one instant, through NBD",
	Example: `view r0 -- sh -c 'nbdcopy "$URBD_VIEW" r0.img'`,
	Details: "The volumes stay in use, and the command sees them as after a power cut. $URBD_VIEW is the NBD URI of the first volume, and $URBD_VIEW_1 " +
		"that of volume 1. The exit code is that of the command, or 125 if the view could not be opened or has failed.",
	Options: []verb.Option{
		{Name: "scratch", Arg: getopt.Required, Help: "Keep the blocks that are overwritten meanwhile in this FOLDER. The default is " + view.DefaultScratch + "."},
		{Name: "scratch-limit", Arg: getopt.Required, Help: "Let the view fail when those blocks take more than this SIZE, such as 10G."},
		{Name: "force", Arg: getopt.None, Help: "Open the view although this node's data may be old, or a scrub has found wrong blocks in them."},
	}}

func (c command) view() int {
	o, words, err := c.viewOptions()
	if err != nil {
		c.UsageError(err)
		return viewer.ExitView
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "A view of %s would be open while this command runs: %q\n", o.Resource, words)
		return 0
	}
	v, err := view.Open(o)
	if err != nil {
		c.Report(err)
		c.Advise(verb.NothingDone)
		return viewer.ExitView
	}
	defer v.Close()
	program := exec.Command(words[0], words[1:]...)
	program.Stdin, program.Stdout, program.Stderr = c.In, c.Out, c.Err
	code, err := viewer.Run(v, "/run", program)
	c.Report(err)
	return code
}

// viewOptions returns the view that is asked for, and the words of the command.
func (c command) viewOptions() (o view.Options, words []string, err error) {
	if len(c.Words) < 2 {
		return o, nil, fmt.Errorf("give a resource and a command, as in: urbdadm %s", c.Verb.Example)
	}
	o.Resource, words, o.Scratch = c.Words[0], c.Words[1:], c.First("scratch")
	o.Force = c.Has("force")
	if strings.ContainsAny(o.Resource, "/:") {
		return o, nil, fmt.Errorf("a view has all volumes of a resource on this node: write '%s' for '%s'", verb.ResourceOf(o.Resource), o.Resource)
	}
	if text := c.First("scratch-limit"); text != "" {
		if o.ScratchLimit, err = genl.ParseSize(text, '1'); err != nil || o.ScratchLimit < 1<<20 {
			return o, nil, fmt.Errorf("--scratch-limit: %q is no size of 1M or more. Write it as 500M or 10G", text)
		}
	}
	return o, words, nil
}
