package verbs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/internal/view/viewer"
)

var viewVerb = verb.Verb{Name: "view", Run: run(command.view), Usage: "{RESOURCE|--from DESTINATION} -- COMMAND...",
	Help:    "run a command that reads all volumes as they were at one instant, through NBD",
	Example: `view r0 -- sh -c 'nbdcopy "$URBD_VIEW" r0.img'`,
	Details: "The volumes stay in use, and the command sees them as after a power cut. $URBD_VIEW is the NBD URI of the first volume, and $URBD_VIEW_1 " +
		"that of volume 1. The exit code is that of the command, or 125 if the view could not be opened, or if it or a read has failed.",
	Options: append([]verb.Option{
		{Name: "scratch", Arg: getopt.Required, Help: "Keep the blocks that are overwritten meanwhile in this FOLDER. The default is " + view.DefaultScratch + "."},
		{Name: "scratch-limit", Arg: getopt.Required, Help: "Let the view fail when those blocks take more than this SIZE, such as 10G."},
		{Name: "force", Arg: getopt.None, Help: "Open the view although this node's data may be old, or a scrub has found wrong blocks in them."},
		{Name: "from", Arg: getopt.Required, Help: "In place of a resource, read the newest backup at this DESTINATION, for which the name of a resource may stand. Only the blocks that the command reads are fetched, and each is verified against its hash."},
		{Name: "state", Arg: getopt.Required, Help: "With --from, take the backup or snapshot with this name or number."},
	}, verb.KeyOptions...)}

var viewModes = verb.Modes{"": {"scratch", "scratch-limit", "force"}, "from": {"state", "password-file", "env-file"}}

func (c command) view() int {
	mode, err := c.Mode(viewModes)
	if err == nil && mode == "from" {
		return c.viewState()
	}
	o, words, wrong := c.viewOptions()
	err = cmp.Or(err, wrong)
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
	return c.serve(v, "/run", words)
}

// viewState runs the command on a backup. That needs neither a daemon nor root.
func (c command) viewState() int {
	place, err := backup.FindDestination(c.First("from"))
	if err == nil {
		place, err = place.WithKeys(c.KeyFiles())
	}
	if err == nil && len(c.Words) == 0 {
		err = errors.New(`give a command, as in: urbdadm view --from /srv/backup/r0 -- sh -c 'nbdinfo "$URBD_VIEW"'`)
	}
	if err != nil {
		c.UsageError(err)
		return viewer.ExitView
	}
	if c.DryRun {
		fmt.Fprintf(c.Out, "A backup in %s would be open while this command runs: %q\n", place, c.Words)
		return 0
	}
	from, err := place.Open(context.Background(), c.First("state"), c.Err)
	if err != nil {
		c.Report(err)
		return viewer.ExitView
	}
	return c.serve(restore.View(context.Background(), from), os.TempDir(), c.Words)
}

// serve runs a command, with the view's socket below dir, and closes the view.
func (c command) serve(v view.View, dir string, words []string) int {
	defer v.Close()
	program := exec.Command(words[0], words[1:]...)
	program.Stdin, program.Stdout, program.Stderr = c.In, c.Out, c.Err
	code, err := viewer.Run(v, dir, program)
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
