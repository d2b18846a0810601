package adm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/proc/shell"
)

// This file tells "health" how a running resource differs from its configuration file; features.go passes it on as
// Compare. It compares as adjust.go does, but opens no disk, because a disk may hang. It reports no detached disk and
// no StandAlone connection, because health checks those by itself.

// A drift collects the differences between the configured resource t and the running one.
type drift struct {
	health.Comparison
	t   target
	run *running
}

// runningResources asks the daemon for the configuration of one resource, or of all.
func (a *app) runningResources(name string) (map[string]*running, error) {
	text, answered, err := a.showOutput(name)
	if err == nil && !answered {
		err = errors.New("'urbdsetup show' has failed; run it to see why")
	}
	if err != nil {
		return nil, err
	}
	tree, err := config.Parse(a.setup.shown+" show", text)
	if err != nil {
		return nil, fmt.Errorf("what 'urbdsetup show' prints is no configuration: %w", err)
	}
	all := map[string]*running{}
	for _, r := range tree.Resources {
		all[r.Name] = asRunning(r)
	}
	return all, nil
}

func (a *app) compareWithFile(t target, run *running, notEnabled map[string]bool) *health.Comparison {
	d := &drift{t: t, run: run}
	t.keepNodeIDs(run.host.NodeID)
	if id := run.host.NodeID; id >= 0 && id != t.host.NodeID {
		d.differs("This node runs with the node-id %d, and is configured with %d.", id, t.host.NodeID)
	}
	d.options("The resource", differingOptions(t.res.Options, run.Sections[config.SectionOptions], config.GroupResource))
	d.volumes()
	d.connections()
	d.handlers()
	d.openHandlers()
	d.addresses(a.isLocal)
	d.IsNotEnabled = notEnabled["urbd@"+t.res.Name+".service"]
	return &d.Comparison
}

func (d *drift) differs(format string, args ...any) {
	d.Differences = append(d.Differences, fmt.Sprintf(format, args...))
}

func (d *drift) options(of string, names []string) {
	if len(names) > 0 {
		d.differs("%s runs with another value than is configured for: %s.", of, strings.Join(names, ", "))
	}
}

func (d *drift) volumes() {
	for _, is := range d.run.host.Volumes {
		if d.t.host.Volume(is.VNR) == nil {
			d.OtherDisks = append(d.OtherDisks, fmt.Sprintf("Volume %d is up, and is not in the configuration.", is.VNR))
		}
	}
	for _, v := range d.t.host.Volumes {
		i := slices.IndexFunc(d.run.host.Volumes, func(is *config.VolumeSection) bool { return is.VNR == v.VNR })
		if i < 0 {
			d.differs("Volume %d is in the configuration, and is not up.", v.VNR)
			continue
		}
		d.volume(v, d.run.host.Volumes[i])
	}
}

func (d *drift) volume(v *config.Volume, is *config.VolumeSection) {
	other := func(what string, runs, configured any) {
		d.OtherDisks = append(d.OtherDisks, fmt.Sprintf("Volume %d runs with the %s %v, and is configured with %v.", v.VNR, what, runs, configured))
	}
	switch {
	case is.Minor != v.Minor:
		other("minor", is.Minor, v.Minor)
	case is.Disk == "none" && !v.Diskless():
		d.differs("Volume %d runs as a client, and is configured with the disk %s.", v.VNR, v.Disk)
	case is.Disk == "" && v.Diskless():
		d.differs("Volume %d waits for a disk, and is configured without one.", v.VNR)
	case !d.run.hasDisk(v.VNR):
	case !isSameDevice(is.Disk, v.Disk):
		other("disk", is.Disk, v.Disk)
	case !isSameDevice(is.MetaDisk, v.MetaDisk):
		other("meta-disk", is.MetaDisk, v.MetaDisk)
	case is.MetaIndex != v.MetaIndex:
		other("index of the meta-disk", is.MetaIndex, v.MetaIndex)
	default:
		if _, err := os.Stat(v.Disk); errors.Is(err, fs.ErrNotExist) && seesDevices() {
			d.OtherDisks = append(d.OtherDisks, fmt.Sprintf("The disk of volume %d is attached, but its name %s no longer exists.", v.VNR, v.Disk))
		}
		d.options(fmt.Sprint("The disk of volume ", v.VNR), differingOptions(v.DiskOptions, is.Options, config.GroupDisk))
	}
}

// seesDevices reports whether this process has the machine's /dev. In a container it may have one of its own.
func seesDevices() bool {
	_, err := os.Stat("/dev/disk")
	return err == nil
}

// isSameDevice reports whether two names are equal, or lead to the same block device.
func isSameDevice(one, other string) bool {
	var a, b syscall.Stat_t
	return one == other || syscall.Stat(one, &a) == nil && syscall.Stat(other, &b) == nil && a.Mode&syscall.S_IFMT == syscall.S_IFBLK && a.Rdev == b.Rdev
}

func (d *drift) connections() {
	links := d.t.links()
	for _, c := range d.run.Connections {
		if !slices.ContainsFunc(links, func(k config.Link) bool { return k.Peer.NodeID == c.PeerNodeID }) {
			d.differs("The daemon has the peer %s (node-id %d), and the configuration has not.", d.run.peerName(c.PeerNodeID), c.PeerNodeID)
		}
	}
	for _, k := range links {
		if c := d.run.connection(k.Peer.NodeID); c != nil {
			d.connection(k, c)
		} else {
			d.differs("%s is in the configuration, but the daemon has no such peer, so it gets nothing from this node.", k.Peer.Name)
		}
	}
}

func (d *drift) connection(k config.Link, c *config.ConnectionSection) {
	name := config.Setting{Option: config.Find(config.SectionNet, "_name"), Value: k.Peer.Name}
	names := differingOptions(append(config.List{name}, k.Net...), c.Net, config.GroupNet)
	_, hasSecret := k.Net.Get(config.Find(config.SectionNet, "shared-secret"))
	if hasSecret && c.Net != nil && slices.Contains(c.Net.Unknown, "shared-secret") {
		d.WhyUnknown = "only root is told the secret that the daemon has"
	}
	for _, is := range c.Volumes {
		if d.t.host.Volume(is.VNR) == nil {
			continue
		}
		wanted := k.PeerDevice(d.t.host, is.VNR)
		names = append(names, differingOptions(wanted, is.Disk, config.GroupPeerDevice)...)
		if !sameRateLimit(wanted, is.Disk) {
			names = append(names, "c-max-rate")
		}
	}
	d.options("The connection to "+k.Peer.Name, slices.Compact(slices.Sorted(slices.Values(names))))
	isRunning := func(p *config.Path) bool {
		return slices.ContainsFunc(c.Paths, func(is *config.PathSection) bool {
			return plain(is.Local) == plain(p.Ends[k.Side].Address) && plain(is.Remote) == plain(p.Remote(k.Side))
		})
	}
	if len(c.Paths) != len(k.Paths) || slices.ContainsFunc(k.Paths, func(p *config.Path) bool { return !isRunning(p) }) {
		d.differs("The connection to %s runs with other addresses than are configured.", k.Peer.Name)
	}
}

// handlers looks for the programs of the handlers. A handler is a line for the shell, so only a first word that is an
// absolute path is known to be a program.
func (d *drift) handlers() {
	canFence := false
	for _, h := range d.t.res.Handlers {
		canFence = canFence || h.Option.Name == "fence-peer" || h.Option.Name == "outdate-peer"
		words := strings.FieldsFunc(h.Value, func(r rune) bool { return strings.ContainsRune(" \t\n;&|<>", r) })
		if len(words) == 0 || !filepath.IsAbs(words[0]) || strings.ContainsAny(words[0], "$`*?[\\'\"") {
			continue
		}
		if info, err := os.Stat(words[0]); errors.Is(err, fs.ErrNotExist) || err == nil && info.Mode()&0o111 == 0 {
			d.MissingHandlers = append(d.MissingHandlers, fmt.Sprintf("The handler %s is %s, which does not exist or is not executable.", h.Option.Name, words[0]))
		}
	}
	fencing := config.Find(config.SectionNet, "fencing")
	fences := func(k config.Link) bool {
		policy, _ := k.Net.Get(fencing)
		return !fencing.Same(policy, fencing.Default)
	}
	if !canFence && slices.ContainsFunc(d.t.links(), fences) {
		d.MissingHandlers = append(d.MissingHandlers, "The option fencing is set, and the handler fence-peer is not.")
	}
}

// openHandlers looks for handlers whose arguments other users can read in the configuration.
func (d *drift) openHandlers() {
	for _, h := range d.t.res.Handlers {
		if shell.Public(h.Value) != strings.TrimSpace(h.Value) && isOpenToAll(h.Pos.File) {
			d.OpenHandlers = append(d.OpenHandlers, health.OpenHandler{Name: h.Option.Name, File: h.Pos.File, SeemsToBeSecret: shell.SeemsSecret(h.Value)})
		}
	}
}

// isOpenToAll reports whether the modes of a file and of the folders above it let every user read it.
func isOpenToAll(file string) bool {
	path, err := filepath.Abs(file)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	for needed := fs.FileMode(0o004); err == nil && path != "/"; path, needed = filepath.Dir(path), 0o001 {
		if info, err := os.Stat(path); err != nil || info.Mode()&needed == 0 {
			return false
		}
	}
	return err == nil
}

// addresses notes the standby paths whose local address this machine lacks. It notes nothing if all addresses of a
// connection are missing, because this process may then be in another network namespace.
func (d *drift) addresses(isLocal func(config.Address) bool) {
	for _, k := range d.t.links() {
		var missing []string
		for _, p := range k.Paths {
			if own := p.Ends[k.Side].Address; !isLocal(own) {
				missing = append(missing, fmt.Sprintf("A path to %s begins at %s, and this machine does not have that address.", k.Peer.Name, own.Addr))
			}
		}
		if len(missing) < len(k.Paths) {
			d.MissingAddresses = append(d.MissingAddresses, missing...)
		}
	}
}
