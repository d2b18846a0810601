package adm

import (
	"context"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/release"
)

// This file warns before a command that would do harm, and asks for confirmation at an interactive shell. Package
// health works out the harm from the daemon's present state, and promise.go has the cases that concern urbd's
// guarantees.

// harmfulCommands has the commands that may stop I/O, take away the only good copy, cause a split brain, or end the
// guarantee that no acknowledged write is lost. Each function says what the command would cost for one target.
var harmfulCommands = map[string]func(a *app, t target, r *control.Resource) []health.Harm{
	"down":       func(_ *app, _ target, r *control.Resource) []health.Harm { return health.HarmOfDown(r) },
	"detach":     eachVolume(func(_ *app, r *control.Resource, v uint32) []health.Harm { return health.HarmOfLosingDisk(r, v, true) }),
	"invalidate": eachVolume(func(_ *app, r *control.Resource, v uint32) []health.Harm { return health.HarmOfLosingDisk(r, v, false) }),
	"resize": eachVolume(func(a *app, r *control.Resource, v uint32) []health.Harm {
		return health.HarmOfResize(r, v, a.sizeOption())
	}),
	"disconnect": func(a *app, t target, r *control.Resource) []health.Harm {
		return health.HarmOfDisconnect(r, t.peerIDs(), a.has("force"))
	},
	"primary": func(a *app, _ target, r *control.Resource) []health.Harm {
		return health.HarmOfPromotion(r, a.has("force"))
	},
	"forget-peer": func(_ *app, t target, r *control.Resource) []health.Harm {
		return health.HarmOfForgetting(r, t.peerIDs())
	},
	"adjust":               (*app).harmOfAdjust,
	"adjust-with-progress": (*app).harmOfAdjust,
	"up":                   (*app).harmOfAdjust,
	"resource-options":     (*app).harmOfResourceOptions,
	"net-options":          (*app).harmOfNetOptions,
	"new-peer":             (*app).harmOfNetOptions,
	"connect":              (*app).harmOfConnect,
	"split-brain":          (*app).harmOfRepair,
	"new-current-uuid":     (*app).harmOfNewGeneration,
}

func (t target) peerIDs() (ids []uint32) {
	for _, k := range t.links() {
		ids = append(ids, uint32(k.Peer.NodeID))
	}
	return ids
}

func eachVolume(harms func(*app, *control.Resource, uint32) []health.Harm) func(*app, target, *control.Resource) []health.Harm {
	return func(a *app, t target, r *control.Resource) (all []health.Harm) {
		for _, v := range t.volumes() {
			all = append(all, harms(a, r, uint32(v.VNR))...)
		}
		return all
	}
}

// sizeOption returns --size in sectors. It returns 0 if the option is missing or invalid; urbdsetup reports an invalid
// one.
func (a *app) sizeOption() uint64 {
	field, err := genl.ResizeOptions.Parse(genl.ResizeOptions.Find("size"), a.option("size"))
	if err != nil {
		return 0
	}
	sectors, _ := field.Value.(uint64)
	return sectors
}

// confirmHarm warns on a terminal if cmd would do harm, and reports whether cmd is to run. It asks
// only a person who has typed urbdadm at a shell: a script that is asked would hang.
func (a *app) confirmHarm(cmd *command, targets []target) bool {
	harmful := a.warnOfVolatileFolder(cmd)
	if a.opts.dryRun || !terminal.Is(a.stderr) {
		return true
	}
	harmful = a.warnOfHarm(cmd, targets) || harmful
	if !harmful || a.has("yes") || a.underDRBDName() || !terminal.Typed(a.stdin) {
		return true
	}
	if terminal.IsYes(context.Background(), a.stdin, a.stderr, fmt.Sprintf("Run '%s' all the same?", cmd.name)) {
		return true
	}
	fmt.Fprintln(a.stderr, "Nothing was changed. --yes skips this question.")
	return false
}

// warnOfHarm prints what cmd would cost, and reports whether that is anything.
func (a *app) warnOfHarm(cmd *command, targets []target) (harmful bool) {
	harmsOf := harmfulCommands[cmd.name]
	if harmsOf == nil {
		return false
	}
	var names []string
	for _, t := range targets {
		names = append(names, t.res.Name)
	}
	running, err := client.ExamineNamed(slices.Compact(names)...)
	if release.IsRefusal(err) {
		terminal.Labelled(a.stderr, "warning", "It is not known whether this does harm, because "+err.Error()+".")
		return true
	} else if err != nil {
		return false // The command itself says what is wrong with the daemon.
	}
	for _, t := range targets {
		if r := control.FindResource(running, t.res.Name); r != nil {
			for _, h := range harmsOf(a, t, r) {
				terminal.Labelled(a.stderr, "warning", h.String())
				harmful = true
			}
		}
	}
	return harmful
}
