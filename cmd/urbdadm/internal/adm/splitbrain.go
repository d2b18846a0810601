package adm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/splitbrain"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/verb"
	"github.com/urbd/urbd/replication/md"
)

// This file has the commands split-brain and split-brain-image. Package splitbrain does the work, and this file gives
// it the configuration and the calls of the lower tools. "split-brain" is also the name of a handler, so the command
// first finds out whether the daemon has called it. In a repair, the kept node is the one whose data stay, and the
// other node first saves the blocks that it will lose.

var savedBlocksDir = statefile.SplitBrain.Folder(folders.VarLib)

const (

	// inHandlerEnv is set for the split-brain handler, whose program may run
	// "urbdadm split-brain" to describe the situation. That must not run the handler again.
	inHandlerEnv = "URBD_IN_SPLIT_BRAIN_HANDLER"
)

// This init runs after that of commands.go, which has entered the handlers: the files of a
// package are initialised in the order of their names.
func init() {
	c := findCommand("split-brain")
	c.run, c.usage, c.example = (*app).splitBrain, "RESOURCE [--keep NODE]", "split-brain r0 --keep beta"
	c.help = "show a split brain, or repair it with --keep on the node that gives way. Run by the daemon, or as drbdadm, it runs the handler split-brain"
	c.extra = []cmdOption{
		{name: "keep", arg: getopt.Required, help: "Take the data of this NODE, after saving the blocks that will be overwritten here."},
		{name: "save-to", arg: getopt.Required, help: "Save the blocks in this folder, and not in " + savedBlocksDir + "."},
	}
	findCommand("before-resync-target").run = (*app).beforeResyncTarget
	addCommand(command{name: "split-brain-image", scope: scopeNone, noConfig: true, run: (*app).splitBrainImage,
		usage: "SAVED-BLOCKS IMAGE", example: "split-brain-image " + savedBlocksDir + "/r0-0-20260102-150405.000.blocks /var/tmp/r0.img",
		help: "build an image of the side that 'split-brain --keep' has discarded, from its saved blocks and the volume as it is now",
		extra: []cmdOption{
			{name: "base", arg: getopt.Required, help: "Read the volume from this device or file, such as a snapshot, and not from this node's lower disk."},
			{name: "force", arg: getopt.None, help: "Build the image even if later writes to the volume may show in it."},
		}})
}

// beforeResyncTarget runs the handler, unless a repair has yet to save what the resync overwrites.
func (a *app) beforeResyncTarget(targets []target) int {
	for _, t := range targets {
		if a.putsResyncOff(t.res.Name) {
			return 1
		}
	}
	return a.runDirect(findCommand("before-resync-target"), targets)
}

// calledAsHandler reports whether split-brain is to run the handler: the daemon has called it, or a user has called it
// as drbdadm.
func (a *app) calledAsHandler() bool {
	fromDaemon := os.Getenv("DRBD_MINOR") != "" || os.Getenv("DRBD_PEER_NODE_ID") != ""
	return os.Getenv(inHandlerEnv) == "" && (fromDaemon || strings.HasPrefix(a.name, "drbd"))
}

func (a *app) splitBrain(targets []target) int {
	given := func(name string) bool {
		return slices.ContainsFunc(a.opts.passOn, func(p passed) bool { return p.name == name })
	}
	switch {
	case given("keep") && len(a.opts.targets) == 1 && a.opts.targets[0] != "all":
		return a.report(a.repairSplitBrain(targets[0]))
	case given("keep"):
		return a.usageError(failure("--keep repairs one resource at a time: name it"), "split-brain")
	case given("save-to"):
		return a.usageError(failure("--save-to needs --keep NODE: add that, or leave --save-to out"), "split-brain")
	case a.calledAsHandler():
		handler := *findCommand("split-brain")
		handler.calls = func(a *app, t target) []*call {
			calls := handlerCalls("split-brain")(a, t)
			for _, c := range calls {
				c.env = append(c.env, inHandlerEnv+"=1")
			}
			return calls
		}
		return a.runDirect(&handler, targets)
	}
	for _, t := range targets {
		if r, err := (&repairNode{a: a, t: t}).Look(); err != nil {
			fmt.Fprintf(a.stdout, "%s: this node cannot tell whether there is a split brain: %v.\n", t.res.Name, strings.TrimSuffix(err.Error(), "."))
		} else {
			splitbrain.Report(a.stdout, r, t.host.Name)
		}
	}
	return 0 // The text is the answer, whatever it says. Programs ask "urbdadm health".
}

// report prints an error, if there is one, and returns the exit code.
func (a *app) report(err error) int {
	if err == nil {
		return 0
	}
	fmt.Fprintf(a.stderr, "%v.\n", strings.TrimSuffix(err.Error(), "."))
	if errors.Is(err, netlink.ErrNoDaemon) {
		a.advise("Start it with 'systemctl start urbd', and repeat the command.")
	}
	a.advise(nextStep(err, ""))
	return exitUsage
}

// warnOfVolatileFolder warns if a repair would save its blocks where a reboot takes them away, and reports whether it
// has. Scripts get this warning too.
func (a *app) warnOfVolatileFolder(cmd *command) bool {
	if cmd.name != "split-brain" || a.option("keep") == "" {
		return false
	}
	dir, err := filepath.Abs(cmp.Or(a.option("save-to"), savedBlocksDir))
	if err != nil {
		return false // The repair says what is wrong.
	}
	why := machine.WhyVolatile(dir)
	if why != "" {
		terminal.Labelled(a.stderr, "warning", fmt.Sprintf("The blocks that are saved in %s do not outlast a reboot, because %s. "+
			"They are the only copy of this node's changes. Name a folder on a local disk with --save-to, or copy the files there afterwards.", dir, why))
	}
	return why != ""
}

func (a *app) repairSplitBrain(t target) error {
	keep := a.option("keep")
	dir, err := filepath.Abs(cmp.Or(a.option("save-to"), savedBlocksDir))
	if err != nil {
		return err
	}
	a.opts.passOn = nil // These options are not for the lower tools.
	node := &repairNode{a: a, t: t}
	running, err := node.Look()
	if err != nil {
		return err
	}
	t.keepNodeIDs(int(running.Opts.NodeID))
	if t.host.Name == keep || t.host.Is(keep) {
		return failure("%s is this node. Run the command on the node that gives way, and name there the node whose data stay", keep)
	}
	winner := t
	if winner.selectPeer(keep) != nil {
		return failure("'%s' is no peer of this node in %s. 'urbdadm split-brain %[2]s' names the nodes", keep, t.res.Name)
	}
	node.kept = winner.onlyK.Peer.Name
	repair := &splitbrain.Repair{Node: node, Resource: t.res.Name, Self: t.host.Name, Kept: node.kept, KeptID: winner.onlyK.Peer.NodeID,
		RunDir: runDir, SaveTo: dir, DryRun: a.opts.dryRun, Out: a.stdout}
	if dir != savedBlocksDir {
		repair.OnSaved = func(path string) { verb.NoteCopy(a.stderr, t.res.Name, path) }
	}
	for _, v := range t.disks() {
		if theirs := winner.onlyK.Peer.Volume(v.VNR); theirs == nil || theirs.Diskless() {
			return failure("%s has no disk for volume %d: name a node of its side that has one", keep, v.VNR)
		}
		disk := splitbrain.Disk{Volume: v.VNR, Data: v.Disk, Meta: v.MetaDevice(), Placement: md.FlexExternal}
		if v.MetaDisk == "internal" {
			disk.Placement = md.Internal
		} else if v.MetaIndex >= 0 {
			disk.Placement = md.Placement(v.MetaIndex)
		}
		repair.Disks = append(repair.Disks, disk)
	}
	if len(repair.Disks) == 0 {
		return failure("this node has no disk for %s, and so has nothing to give up. Make it Secondary, and run 'urbdadm connect %[1]s'", t.res.Name)
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	return repair.Run(ctx)
}

// repairNode implements splitbrain.Node with calls of the lower tools.
type repairNode struct {
	a    *app
	t    target
	kept string
}

func (n *repairNode) Look() (*control.Resource, error) {
	name := n.t.res.Name
	daemon, err := netlink.Dial()
	if err != nil {
		return nil, err
	}
	defer daemon.Close()
	all, err := client.LoadFacts(daemon, name)
	if err != nil {
		return nil, err
	}
	if r := control.FindResource(all.Resources, name); r != nil {
		return r, nil
	}
	return nil, failure("%s is not up: 'urbdadm up %[1]s' brings it up", name)
}

func (n *repairNode) run(calls ...*call) error {
	if n.a.doAll(calls) != 0 {
		return failure("%s of %s has failed. Remove the cause that is named above", calls[len(calls)-1].name, n.t.res.Name)
	}
	return nil
}

func (n *repairNode) Demote() error {
	return n.run(setup(n.t.res.Name, "secondary", n.t.res.Name))
}

func (n *repairNode) Disconnect(peer int) error {
	if r, err := n.Look(); err == nil {
		if c := r.Connection(uint32(peer)); c != nil && c.Info.State == genl.StandAlone {
			return nil
		}
	}
	return n.run(setup(n.t.res.Name, "disconnect", n.t.res.Name, itoa(peer)))
}

func (n *repairNode) Connect(peer int, discardMyData bool) error {
	args := []string{n.t.res.Name, itoa(peer)}
	if discardMyData {
		args = append(args, "--discard-my-data")
	}
	return n.run(setup(n.t.res.Name, "connect", args...))
}

func (n *repairNode) Detach(volume int) error {
	return n.run(setup(n.t.res.Name, "detach", itoa(n.t.host.Volume(volume).Minor)))
}

func (n *repairNode) Attach(volume int) error {
	return n.run(n.a.attach(n.t, n.t.host.Volume(volume))...)
}

// plainWord matches a word that has no special meaning to a shell or to ssh.
var plainWord = pattern.Lazy(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

func (n *repairNode) ConnectKept(ctx context.Context) error {
	for _, word := range []string{n.kept, n.t.res.Name, n.t.host.Name} {
		if !plainWord().MatchString(word) {
			return failure("the name %q is not passed to a shell", word)
		}
	}
	return remote.SSH(ctx, n.kept, remote.Unattended(5*time.Second), "connect", n.t.res.Name+":"+n.t.host.Name).Run()
}

func (a *app) splitBrainImage([]target) int {
	if len(a.opts.targets) != 2 {
		return a.usageError(failure("name the file of saved blocks and a new file for the image"), "split-brain-image")
	}
	return a.report(a.buildImage(a.opts.targets[0], a.opts.targets[1]))
}

func (a *app) buildImage(blocks, image string) error {
	file, err := splitbrain.OpenSaved(blocks)
	if err != nil {
		return err
	}
	defer file.Close()
	saved, err := splitbrain.ReadSaved(file)
	if err != nil {
		return refusal.Because("%s is no file that 'urbdadm split-brain --keep' has saved: %w", blocks, err).
			Then("Name that file first and the new image second. Without --save-to, the file is in %s.", savedBlocksDir)
	}
	base := a.option("base")
	if saved.Digest == "" && base == "" && !a.has("force") {
		return splitbrain.RefuseInexact(blocks + " has no checksum of the volume, so nothing shows whether that has been written since the repair")
	}
	if f, fits := statefile.SplitBrain.Parse(blocks); fits { // The name of the file has followed a rename, and its header has not.
		saved.Resource = f.Resource
	}
	if base == "" {
		if base, err = a.lowerDiskOf(saved.Header); err != nil {
			return err
		}
	}
	if a.opts.dryRun {
		fmt.Fprintf(a.stdout, "%s would be built from %s and %s.\n", image, base, blocks)
		return nil
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	built, err := saved.BuildImage(ctx, base, image, a.has("force"))
	if err != nil {
		return failure("no image was built: %w", err)
	}
	verb.NoteCopy(a.stderr, saved.Resource, image)
	if len(built.CorruptBlocks) > 0 {
		fmt.Fprintf(a.stdout, "The image has damaged blocks: on %s, %v.\n", base, built.CorruptBlocks)
	}
	when := prose.DateWithZone(saved.Saved.Unix())
	what := fmt.Sprintf("%s is volume %d of %s as %s had it at %s", image, saved.Volume, saved.Resource, saved.Node, when)
	if built.IsExact {
		fmt.Fprintf(a.stdout, "%s. Its checksum is the one that the volume had.\n", what)
		return nil
	}
	fmt.Fprintf(a.stdout, "%s, with one limit:\n", what)
	fmt.Fprintf(a.stdout, "blocks that neither node changed during the split brain come from %s as it is now.\n", base)
	fmt.Fprintln(a.stdout, "Whatever was written to those since then is in the image, too, and may damage files in it. Check what you copy out.")
	if !built.IsComplete {
		fmt.Fprintf(a.stdout, "The blocks that only %s had changed are missing from %s, so the image has %[1]s's changes in them.\n", saved.Kept, blocks)
	}
	return nil
}

func (a *app) lowerDiskOf(h splitbrain.Header) (string, error) {
	if a.load(findCommand("split-brain-image")) != 0 {
		return "", failure("without a configuration, name a device or file that has the volume with --base")
	}
	t, err := a.find(h.Resource + "/" + itoa(h.Volume))
	if err != nil || t.only.Diskless() {
		return "", failure("this node has no disk for volume %d of %s: name a device or file that has the volume with --base", h.Volume, h.Resource)
	}
	return t.only.Disk, nil
}
