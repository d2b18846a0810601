package adm

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/internal/view/viewer"
)

func init() {
	addCommand(command{name: "view", scope: scopeNone, noConfig: true, run: (*app).view, usage: "RESOURCE -- COMMAND...",
		help:    "run a command that reads all volumes as they were at one instant, through NBD",
		example: `view r0 -- sh -c 'nbdcopy "$URBD_VIEW" r0.img'`,
		extra: []cmdOption{
			{name: "scratch", arg: getopt.Required, help: "Keep the blocks that are overwritten meanwhile in this FOLDER. The default is " + view.DefaultScratch + "."},
			{name: "scratch-limit", arg: getopt.Required, help: "Let the view fail when those blocks take more than this SIZE, such as 10G."},
		}})
}

func (a *app) view([]target) int {
	o, words, err := a.viewOptions()
	if err != nil {
		a.usageError(err, "view")
		return viewer.ExitView
	}
	if a.opts.dryRun {
		fmt.Fprintf(a.stdout, "A view of %s would be open while this command runs: %q\n", o.Resource, words)
		return 0
	}
	v, err := view.Open(o)
	if err != nil {
		a.report(err)
		a.advise(nothingDone)
		return viewer.ExitView
	}
	defer v.Close()
	program := exec.Command(words[0], words[1:]...)
	program.Stdin, program.Stdout, program.Stderr = a.stdin, a.stdout, a.stderr
	code, err := viewer.Run(v, "/run", program)
	a.report(err)
	return code
}

// viewOptions returns the view that is asked for, and the words of the command.
func (a *app) viewOptions() (o view.Options, words []string, err error) {
	if len(a.opts.targets) < 2 {
		return o, nil, failure("give a resource and a command, as in: urbdadm %s", findCommand("view").example)
	}
	o.Resource, words, o.Scratch = a.opts.targets[0], a.opts.targets[1:], a.option("scratch")
	if strings.ContainsAny(o.Resource, "/:") {
		return o, nil, failure("a view has all volumes of a resource on this node: write '%s' for '%s'", resourceOf(o.Resource), o.Resource)
	}
	if text := a.option("scratch-limit"); text != "" {
		if o.ScratchLimit, err = genl.ParseSize(text, '1'); err != nil || o.ScratchLimit < 1<<20 {
			return o, nil, failure("--scratch-limit: %q is no size of 1M or more. Write it as 500M or 10G", text)
		}
	}
	return o, words, nil
}
