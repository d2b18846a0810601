package adm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
)

// This file has the commands that only print: dump and the sh- commands, which show the configuration, and status.

func (a *app) dump(targets []target) int {
	tree := a.conf.Tree
	if a.opts.dryRun || a.opts.verbose > 0 { // As in drbdadm, this shows inherited options. Pacemaker's agent relies on it.
		tree = tree.Inherited()
	}
	if len(targets) > 0 && !a.meansAll() {
		copied := *tree
		copied.File, copied.Global, copied.Common, copied.Resources = "", nil, nil, nil
		for _, t := range targets {
			i := slices.IndexFunc(tree.Resources, func(r *config.ResourceSection) bool { return r.Name == t.res.Name })
			copied.Resources = append(copied.Resources, tree.Resources[i])
		}
		tree = &copied
	}
	if err := tree.Dump(a.stdout, a.conf.StyleFor(a.node, a.isLocal)); err != nil {
		return a.refuse(exitExecute, err, checkOutput)
	}
	return 0
}

func (a *app) dumpXML(targets []target) int {
	print := a.conf.DumpXML
	if len(targets) > 0 && !a.meansAll() {
		print = func(w io.Writer) error {
			var some []*config.Resource
			for _, t := range targets {
				some = append(some, t.res)
			}
			return config.DumpResourcesXML(w, some)
		}
	}
	if err := print(a.stdout); err != nil {
		return a.refuse(exitExecute, err, checkOutput)
	}
	return 0
}

// perVolume prints one line for each volume of the targets.
func (a *app) perVolume(targets []target, text func(t target, v *config.Volume) string) int {
	for _, t := range targets {
		for _, v := range t.volumes() {
			fmt.Fprintln(a.stdout, text(t, v))
		}
	}
	return 0
}

// shDev prints the device names that udev creates. Nothing creates a device with any other name in the configuration.
func (a *app) shDev(targets []target) int {
	return a.perVolume(targets, func(_ target, v *config.Volume) string { return "/dev/drbd" + itoa(v.Minor) })
}

func (a *app) shLLDev(targets []target) int {
	return a.perVolume(targets, func(_ target, v *config.Volume) string { return v.Disk })
}

func (a *app) shMDDev(targets []target) int {
	return a.perVolume(targets, func(_ target, v *config.Volume) string { return v.MetaDevice() })
}

func (a *app) shMDIndex(targets []target) int {
	return a.perVolume(targets, func(_ target, v *config.Volume) string { return metaIndex(v, true) })
}

func (a *app) shMinor(targets []target) int {
	return a.perVolume(targets, func(_ target, v *config.Volume) string { return itoa(v.Minor) })
}

// shIP prints the own address of every path, once per volume.
func (a *app) shIP(targets []target) int {
	for _, t := range targets {
		for range t.volumes() {
			for _, k := range t.links() {
				for _, p := range k.Paths {
					fmt.Fprintln(a.stdout, p.Ends[k.Side].Address.Addr)
				}
			}
		}
	}
	return 0
}

func (a *app) shResource(targets []target) int {
	for _, t := range targets {
		fmt.Fprintln(a.stdout, t.res.Name)
	}
	return 0
}

func (a *app) shResources([]target) int { return a.shResource(a.all()) }

func (a *app) shLowerOf(targets []target) int {
	for _, t := range targets {
		if t.host.Lower == nil {
			fmt.Fprintf(a.stderr, "'%s' is not stacked on another resource.\n", t.res.Name)
			a.advise(fmt.Sprintf("To see its lower disk, run: %s sh-ll-dev %s", a.name, t.res.Name))
			return exitUsage
		}
		fmt.Fprintln(a.stdout, t.host.Lower.Name)
	}
	return 0
}

func (a *app) shListConfigFile(targets []target) int {
	for _, t := range targets {
		pos := t.res.Section.Body
		fmt.Fprintf(a.stdout, "%s:%d:%s\n", pos.File, pos.Line, t.res.Name)
	}
	return 0
}

// shListAdjustable prints the resources that adjust would do something about.
func (a *app) shListAdjustable(targets []target) int {
	for _, t := range targets {
		p, err := a.planAdjust(t)
		_, refused := errors.AsType[refusedPlan](err)
		if err != nil && !refused {
			return a.refuse(exitConfig, err, checkDaemon)
		}
		if refused || !p.empty() {
			fmt.Fprintln(a.stdout, t.res.Name)
		}
	}
	return 0
}

// shNop does nothing. Loading the configuration has already checked it.
func (a *app) shNop([]target) int { return 0 }

// shModParms prints what the kernel module would be loaded with.
func (a *app) shModParms([]target) int {
	const least = 32
	count := least
	if g := a.conf.Tree.Global; g != nil && g.MinorCount >= 0 {
		count = g.MinorCount
	} else {
		volumes := 0
		for _, t := range a.all() {
			volumes += len(t.host.Volumes)
		}
		count = max(count, volumes+11)
		if volumes+11 <= least {
			count = least
		}
	}
	fmt.Fprintf(a.stdout, "minor_count=%d\n", count)
	return 0
}

// shUdev prints the links that udev makes for a device.
func (a *app) shUdev(targets []target) int {
	for _, t := range targets {
		v := t.only
		name := t.res.Name
		if g := a.conf.Tree.Global; !v.Implicit || g != nil && g.UdevAlwaysUseVNR {
			name += "/" + itoa(v.VNR)
		}
		fmt.Fprintf(a.stdout, "DEVICE=%s\n", "drbd"+itoa(v.Minor))
		fmt.Fprintf(a.stdout, "SYMLINK=drbd/by-res/%s\n", name)
		fmt.Fprintf(a.stdout, "SYMLINK_BY_RES=drbd/by-res/%s\n", name)
		if !v.Diskless() {
			fmt.Fprintf(a.stdout, "SYMLINK_BY_DISK=drbd/by-disk/%s\n", strings.TrimPrefix(v.Disk, "/dev/"))
		}
	}
	return 0
}

// status shows what runs: all resources, or those named.
func (a *app) status(targets []target) int {
	opts := a.passOn()
	if a.opts.verbose > 0 { // For status, -v asks for more details, and does not print the call.
		opts, a.opts.verbose = append(opts, "--verbose"), 0
	}
	if a.has("watch") {
		if len(a.opts.targets) > 1 {
			fmt.Fprintln(a.stderr, "status --watch shows one resource, or all")
			a.advise("Name one resource, or none.")
			return exitUsage
		}
		if len(targets) > 1 || len(targets) == 1 && a.opts.targets[0] == "all" {
			targets = nil
		}
		signal.Notify(make(chan os.Signal, 1), os.Interrupt) // Only urbdsetup acts on Ctrl-C, and restores the terminal.
	}
	if len(targets) == 0 {
		return a.statusOfAll(opts)
	}
	code := 0
	for _, t := range targets {
		own := a.do(setup(t.res.Name, "status", append([]string{t.res.Name}, opts...)...))
		if own == exitConfig && a.remarksOnStatus() && !a.serverKnows(t.res.Name) {
			a.tellNotUp(t.res.Name)
		}
		code = max(code, own)
	}
	return code
}

// waitConnectAll waits for the connections of all resources.
func (a *app) waitConnectAll([]target) int {
	code := 0
	for _, t := range a.all() {
		for _, c := range waitCalls("wait-connect")(a, t) {
			code = max(code, a.do(c))
		}
	}
	return code
}
