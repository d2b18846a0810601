package adm

import (
	"bytes"
	"fmt"
	"os"
	"slices"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/prose"
)

// This file computes what "adjust" has to do. It reads the running configuration from "urbdsetup show", compares it
// with the configuration file, and queues a call of urbdsetup for each difference. This file handles the resource and
// its volumes, and adjustnet.go the connections. plan.go checks the result before any call runs.

// running is the configuration that the daemon has for a resource: the output of "urbdsetup show", parsed.
type running struct {
	*config.ResourceSection
	host *config.HostSection
}

// runningResource asks the daemon about a resource. It returns nil if that is not up.
func (a *app) runningResource(name string) (*running, error) {
	text, _, err := a.showOutput(name)
	if err != nil {
		return nil, err
	}
	return a.parseRunning(name, text)
}

func (a *app) parseRunning(name string, text []byte) (*running, error) {
	tree, err := config.Parse(a.setup.shown+" show", text)
	if err != nil {
		return nil, refusal.Because("what the server says about %s is no configuration: %w", name, err).
			Then("Check that urbdadm and urbdsetup are of the same release: both print theirs with --version.")
	}
	for _, r := range tree.Resources {
		if r.Name == name {
			return asRunning(r), nil
		}
	}
	return nil, nil
}

func asRunning(r *config.ResourceSection) *running {
	run := &running{ResourceSection: r, host: &config.HostSection{}}
	for _, h := range r.Hosts {
		if h.Kind == config.HostThis {
			run.host = h
		}
	}
	return run
}

// showOutput runs "urbdsetup show", also in a dry run. Without a daemon the text is empty, and answered is false.
func (a *app) showOutput(name string) (text []byte, answered bool, err error) {
	if file := os.Getenv("FAKE_DRBDSETUP_SHOW"); file != "" {
		text, err = os.ReadFile(file)
		return text, true, err
	}
	var out bytes.Buffer
	c := setup(name, "show", name)
	c.orElse = []*call{{}} // An empty fallback keeps the errors from being printed.
	code := a.child(c, &out)
	if c.hasTimedOut { // A slow daemon may well have the resource.
		return nil, false, refusal.Because("the daemon has not said what it runs for %s", name).Then("See what it waits for with 'urbdadm health', and repeat the command.")
	}
	if code != 0 {
		return nil, false, nil
	}
	return out.Bytes(), true, nil
}

// connection returns the connection to the peer with a node id. It returns nil if there is none, or r is nil.
func (r *running) connection(id int) *config.ConnectionSection {
	if r != nil {
		if i := slices.IndexFunc(r.Connections, func(c *config.ConnectionSection) bool { return c.PeerNodeID == id }); i >= 0 {
			return r.Connections[i]
		}
	}
	return nil
}

// peerName names a peer to which the daemon has a connection.
func (r *running) peerName(id int) string {
	name, _ := listOf(r.connection(id).Net).Get(config.Find(config.SectionNet, "_name"))
	return prose.Node(name, uint32(id))
}

// hasDisk reports whether a volume has a disk attached. r may be nil.
func (r *running) hasDisk(vnr int) bool {
	return r != nil && slices.ContainsFunc(r.host.Volumes, func(v *config.VolumeSection) bool {
		return v.VNR == vnr && v.Disk != "" && v.Disk != "none"
	})
}

// peerDeviceOf returns the options of a volume on a running connection, which may be nil.
func peerDeviceOf(c *config.ConnectionSection, vnr int) config.List {
	if c != nil {
		for _, v := range c.Volumes {
			if v.VNR == vnr {
				return listOf(v.Disk)
			}
		}
	}
	return nil
}

func listOf(s *config.Settings) config.List {
	if s == nil {
		return nil
	}
	return s.List
}

// A differ compares the configuration of the target t with what the daemon runs, and queues the changes in s.
type differ struct {
	a   *app
	t   target
	s   *stages
	run *running
}

// resource queues all changes.
func (d *differ) resource() {
	res := d.t.res
	if !same(res.Options, d.run.Sections[config.SectionOptions], config.GroupResource) {
		args := append([]string{res.Name, "--set-defaults"}, optionArgs(res.Options)...)
		d.s.add(stageResource, setup(res.Name, "resource-options", args...))
	}
	fresh := d.volumes()
	if !d.a.has("skip-net") {
		d.connections(fresh)
	}
}

// same reports whether the running options, have, equal the wanted ones, defaults included. It ignores options that the
// daemon does not know.
func same(wanted config.List, have *config.Settings, g config.Group) bool {
	return len(differingOptions(wanted, have, g)) == 0
}

// differingOptions names the options that keep wanted and have from being the same.
func differingOptions(wanted config.List, have *config.Settings, g config.Group) (names []string) {
	if have == nil {
		have = &config.Settings{}
	}
	for _, o := range config.Options(g) {
		if slices.Contains(have.Unknown, o.Name) || o.Name == "size" || o.Name == "diskless" {
			continue
		}
		want, isWanted := wanted.Get(o)
		is, isSet := config.List(have.List).Get(o)
		if !o.Same(want, is) || o.UnsetDiffers && isWanted != isSet {
			names = append(names, o.Name)
		}
	}
	return names
}

// known drops the options that the daemon does not know.
func known(list config.List, have *config.Settings) config.List {
	if have == nil {
		return list
	}
	return without(list, have.Unknown...)
}

// gone lists the running volumes that have to be removed, or recreated under another minor. An adjust of a single
// volume leaves the others alone, and --skip-disk leaves all of them alone.
func (d *differ) gone() (all []*config.VolumeSection) {
	if d.a.has("skip-disk") {
		return nil
	}
	for _, v := range d.run.host.Volumes {
		if d.t.only != nil && d.t.only.VNR != v.VNR {
			continue
		}
		if want := d.t.host.Volume(v.VNR); want == nil || want.Minor != v.Minor {
			all = append(all, v)
		}
	}
	return all
}

// warnOfFixedOptions prints a warning if the configuration changes options that are fixed when a volume is created.
func (d *differ) warnOfFixedOptions() {
	for _, is := range d.run.host.Volumes {
		if v := d.t.host.Volume(is.VNR); v != nil && v.Minor == is.Minor && !same(v.DeviceOptions, is.Options, config.GroupDevice) {
			fmt.Fprintf(d.a.stderr, "%s: volume %d keeps its block-size, discard-granularity and max-bio-size until the next down and up.\n", d.t.res.Name, v.VNR)
		}
	}
}

// volumes queues the changes of volumes and returns the numbers of those that
// are made anew.
func (d *differ) volumes() (fresh map[int]bool) {
	fresh = map[int]bool{}
	running := map[int]*config.VolumeSection{}
	for _, v := range d.run.host.Volumes {
		running[v.VNR] = v
	}
	for _, v := range d.gone() {
		d.remove(v)
		delete(running, v.VNR)
	}
	for _, v := range d.t.volumes() {
		is := running[v.VNR]
		if is == nil {
			fresh[v.VNR] = true
			d.s.add(stageDiskPrepUp, d.a.newMinor(d.t, v))
			is = &config.VolumeSection{}
		}
		if !d.a.has("skip-disk") {
			d.disk(v, is, fresh[v.VNR])
		}
	}
	return fresh
}

func (d *differ) remove(v *config.VolumeSection) {
	res := d.t.res.Name
	d.s.add(stageDiskPrepDown, setup(res, "detach", "--diskless", itoa(v.Minor)), setup(res, "del-minor", itoa(v.Minor)))
}

// disk queues the calls that give a volume its configured lower disk. is is the running volume, and fresh says that
// this plan creates it.
func (d *differ) disk(v *config.Volume, is *config.VolumeSection, fresh bool) {
	attached := is.Disk != "" && is.Disk != "none"
	switch {
	case v.Diskless():
		if attached || is.Disk == "" && !fresh { // A volume that has lost its disk is also marked as diskless on purpose.
			d.s.add(stageDiskPrepDown, setup(d.t.res.Name, "detach", "--diskless", itoa(v.Minor)))
		}
	case !attached:
		d.s.add(stageDisk, d.a.attach(d.t, v)...)
	case is.Disk != v.Disk || is.MetaDisk != v.MetaDisk || is.MetaIndex != v.MetaIndex:
		d.s.add(stageDiskPrepDown, setup(d.t.res.Name, "detach", "--diskless", itoa(v.Minor)))
		d.s.add(stageDisk, d.a.attach(d.t, v)...)
	default:
		d.diskOptions(v, is)
	}
}

// diskOptions queues the changes of the size and the options of a disk that stays attached.
func (d *differ) diskOptions(v *config.Volume, is *config.VolumeSection) {
	size := config.Find(config.SectionDisk, "size")
	want, _ := v.DiskOptions.Get(size)
	var have config.List
	if is.Options != nil {
		have = is.Options.List
	}
	if now, _ := have.Get(size); !size.Same(want, now) {
		d.s.add(stageDisk, d.a.resizeTo(d.t, v)...)
	}
	before, after := bitmapOf(have), bitmapOf(v.PeerDeviceOptions)
	if is.Options != nil && slices.Contains(is.Options.Unknown, "bitmap") {
		before = after
	}
	if before == after && same(v.DiskOptions, is.Options, config.GroupDisk) {
		return
	}
	at := stageDisk
	if before == "no" && after == "yes" {
		at = stageDiskPrepUp // A new peer needs its slot in the bitmap.
	}
	list := known(without(diskOptionsOf(v), "size"), is.Options)
	args := append([]string{itoa(v.Minor), "--set-defaults"}, optionArgs(list)...)
	d.s.add(at, setup(d.t.res.Name, "disk-options", args...))
}

// bitmapOf returns the value of the option bitmap, which is "no" if no bitmap is kept.
func bitmapOf(list config.List) string {
	value, _ := list.Get(config.Find(config.SectionDisk, "bitmap"))
	return value
}
