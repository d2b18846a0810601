package adm

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
)

// This file turns a target, which is a resource or a part of one, into calls of the lower tools urbdsetup and urbdmeta.
// The rows of commands.go name these functions, and up and adjust use them too. The calls follow from the configuration
// and the command line, and are only composed here; run.go runs them.

// optionArgs prints options for a command line: --name=value.
func optionArgs(list config.List) []string {
	var out []string
	for _, s := range list {
		out = append(out, "--"+s.Option.Name+"="+s.Value)
	}
	return out
}

// without returns list without the options called names.
func without(list config.List, names ...string) config.List {
	var out config.List
	for _, s := range list {
		if !slices.Contains(names, s.Option.Name) {
			out = append(out, s)
		}
	}
	return out
}

// override removes from list what the user gave on the command line, and returns
// the arguments of both, the user's last.
func (a *app) override(list config.List) []string {
	for _, p := range a.opts.passOn {
		list = without(list, p.name)
	}
	return append(optionArgs(list), a.passOn()...)
}

// passOn returns the user's options for the lower tool. Those of up and adjust
// are for urbdadm itself.
func (a *app) passOn() []string {
	var out []string
	if cmd := findCommand(a.opts.command); cmd == nil || cmd.queue != nil {
		return nil
	}
	for _, p := range a.opts.passOn {
		if p.name != "yes" && p.name != "wait" { // These are for urbdadm itself.
			out = append(out, p.text)
		}
	}
	return out
}

// perResource composes "name RES".
func perResource(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		return []*call{setup(t.res.Name, name, append([]string{t.res.Name}, a.passOn()...)...)}
	}
}

// perMinor composes "name MINOR" for each volume.
func perMinor(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		var out []*call
		for _, v := range t.volumes() {
			out = append(out, setup(t.res.Name, name, append([]string{itoa(v.Minor)}, a.passOn()...)...))
		}
		return out
	}
}

// perLink composes "name RES PEER" for each connection.
func perLink(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		var out []*call
		for _, k := range t.links() {
			out = append(out, setup(t.res.Name, name, append([]string{t.res.Name, peerID(k)}, a.passOn()...)...))
		}
		return out
	}
}

// perPeerDevice composes "name RES PEER VOLUME" for each volume and connection.
func perPeerDevice(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		var out []*call
		for _, v := range t.volumes() {
			for _, k := range t.links() {
				out = append(out, setup(t.res.Name, name, append([]string{t.res.Name, peerID(k), itoa(v.VNR)}, a.passOn()...)...))
			}
		}
		return out
	}
}

// metaCalls composes "urbdmeta ... name" for each volume with a disk.
func metaCalls(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		var out []*call
		for _, v := range t.disks() {
			out = append(out, meta(t.res.Name, v, nil, name, a.passOn()...))
		}
		return out
	}
}

func (a *app) newResource(t target) []*call {
	args := append([]string{t.res.Name, itoa(t.host.NodeID)}, a.override(t.res.Options)...)
	return []*call{setup(t.res.Name, "new-resource", args...)}
}

// resourceOptions sets the options of the command line. Those of the configuration are left to adjust.
func (a *app) resourceOptions(t target) []*call {
	return []*call{setup(t.res.Name, "resource-options", append([]string{t.res.Name}, a.passOn()...)...)}
}

func (a *app) newMinors(t target) []*call {
	var out []*call
	for _, v := range t.volumes() {
		out = append(out, a.newMinor(t, v))
	}
	return out
}

func (a *app) newMinor(t target, v *config.Volume) *call {
	args := []string{t.res.Name, itoa(v.Minor), itoa(v.VNR)}
	if v.Diskless() {
		args = append(args, "--diskless")
	}
	return setup(t.res.Name, "new-minor", append(args, a.override(v.DeviceOptions)...)...)
}

func (a *app) newPeers(t target) []*call {
	var out []*call
	for _, k := range t.links() {
		out = append(out, a.newPeer(t, k))
	}
	return out
}

func (a *app) newPeer(t target, k config.Link) *call {
	args := append([]string{t.res.Name, peerID(k)}, peerName(k)...)
	return setup(t.res.Name, "new-peer", append(args, a.override(k.Net)...)...)
}

// peerName returns the option that names the connection, unless the file has that option itself, as the output of show
// does.
func peerName(k config.Link) []string {
	if _, written := k.Net.Get(config.Find(config.SectionNet, "_name")); written {
		return nil
	}
	return []string{"--_name=" + k.Peer.Name}
}

// changeable returns the net options that may change while the connection is there.
func changeable(list config.List) config.List {
	return without(list, "transport", "load-balance-paths")
}

func (a *app) netOptions(t target) []*call {
	var out []*call
	for _, k := range t.links() {
		args := append([]string{t.res.Name, peerID(k)}, peerName(k)...)
		out = append(out, setup(t.res.Name, "net-options", append(args, a.override(changeable(k.Net))...)...))
	}
	return out
}

// pathCalls composes "name RES PEER LOCAL REMOTE" for each path.
func pathCalls(name string) func(*app, target) []*call {
	return func(_ *app, t target) []*call {
		var out []*call
		for _, k := range t.links() {
			for _, p := range k.Paths {
				out = append(out, pathCall(name, t, peerID(k), p.Ends[k.Side].Address, p.Remote(k.Side)))
			}
		}
		return out
	}
}

func pathCall(name string, t target, peer string, here, there config.Address) *call {
	c := setup(t.res.Name, name, t.res.Name, peer, here.String(), there.String())
	c.path = [2]config.Address{here, there}
	return c
}

func (a *app) peerDeviceOptions(t target) []*call {
	var out []*call
	for _, v := range t.volumes() {
		for _, k := range t.links() {
			args := []string{t.res.Name, peerID(k), itoa(v.VNR)}
			out = append(out, setup(t.res.Name, "peer-device-options", append(args, a.override(k.PeerDevice(t.host, v.VNR))...)...))
		}
	}
	return out
}

func (a *app) connectCalls(t target) []*call {
	var out []*call
	for _, k := range t.links() {
		out = append(out, a.connect(t, k))
	}
	return out
}

func (a *app) connect(t target, k config.Link) *call {
	args := append([]string{t.res.Name, peerID(k)}, a.passed("tentative", "discard-my-data")...)
	return setup(t.res.Name, "connect", args...)
}

// passed returns those of the user's options that are called names.
func (a *app) passed(names ...string) []string {
	var out []string
	for _, p := range a.opts.passOn {
		if p.name == "" || slices.Contains(names, p.name) {
			out = append(out, p.text)
		}
	}
	return out
}

func (a *app) attachCalls(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		out = append(out, a.attach(t, v)...)
	}
	return out
}

// attach first looks for the meta data and applies the activity log. It goes on if those steps fail, because the attach
// itself decides whether the disk is usable.
func (a *app) attach(t target, v *config.Volume) []*call {
	args := []string{itoa(v.Minor), v.Disk, v.MetaDevice(), metaIndex(v, false)}
	return []*call{
		meta(t.res.Name, v, []string{"--node-id=" + itoa(t.host.NodeID)}, "repair-md").tolerant(),
		meta(t.res.Name, v, nil, "apply-al").tolerant(),
		setup(t.res.Name, "attach", append(args, a.override(diskOptionsOf(v))...)...),
	}
}

// diskOptionsOf returns the options of the disk of v. They include the option bitmap, which the table lists for peer
// devices, because older configurations have it there. Both the disk and the peer device get it.
func diskOptionsOf(v *config.Volume) config.List {
	bitmap := config.Find(config.SectionDisk, "bitmap")
	value, set := v.PeerDeviceOptions.Get(bitmap)
	if !set {
		return v.DiskOptions
	}
	return append(slices.Clone(v.DiskOptions), config.Setting{Option: bitmap, Value: value})
}

func (a *app) diskOptions(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		list := without(diskOptionsOf(v), "size")
		out = append(out, setup(t.res.Name, "disk-options", append([]string{itoa(v.Minor)}, a.override(list)...)...))
	}
	return out
}

func (a *app) downCalls(t target) []*call {
	return []*call{setup(t.res.Name, "down", t.res.Name)}
}

func (a *app) roleCalls(t target) []*call {
	if t.onlyK == nil {
		return []*call{setup(t.res.Name, "role", t.res.Name)}
	}
	c := setup(t.res.Name, "peer-role", t.res.Name, peerID(*t.onlyK))
	c.name = "role" // As for "role", a failure is an answer, and gets no comment.
	return []*call{c}
}

func (a *app) dstateCalls(t target) []*call {
	var out []*call
	for _, v := range t.volumes() {
		c := setup(t.res.Name, "dstate", itoa(v.Minor))
		if !v.Diskless() {
			c.or(meta(t.res.Name, v, nil, "dstate", a.passOn()...))
		}
		out = append(out, c)
	}
	return out
}

// createMD composes create-md, by default with a bitmap slot for every other host that has a disk.
func (a *app) createMD(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		args, peers := []string{}, a.option("max-peers")
		for _, p := range a.opts.passOn {
			if p.name != "max-peers" {
				args = append(args, p.text)
			}
		}
		if peers == "" {
			peers = itoa(a.defaultSlots(t, v))
		}
		if a.option("effective-size") != "" && a.option("diskful-peers") == "" {
			args = append(args, withDisk(t, v.VNR)...)
		}
		if newFormat() == "v09" {
			args = append([]string{peers}, args...)
		}
		out = append(out, meta(t.res.Name, v, nil, "create-md", args...))
	}
	return out
}

// withDisk returns the option --diskful-peers, with the peers that have a disk for a volume. It is for meta data that
// are created with a size, which means that those peers have the volume already.
func withDisk(t target, vnr int) []string {
	var ids []string
	for _, k := range t.local.links() {
		if v := k.Peer.Volume(vnr); v != nil && !v.Diskless() {
			ids = append(ids, peerID(k))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	return []string{"--diskful-peers=" + strings.Join(ids, ",")}
}

// dumpSuperblock prints JSON unless another form is asked for.
func (a *app) dumpSuperblock(t target) []*call {
	var args []string
	if a.option("output-format") == "" {
		args = []string{"--output-format=json"}
	}
	var out []*call
	for _, v := range t.disks() {
		out = append(out, meta(t.res.Name, v, nil, "dump-superblock", append(args, a.passOn()...)...))
	}
	return out
}

// diskfulPeers counts the other hosts with a disk in any volume, at least one.
func diskfulPeers(t target) int {
	n := 0
	for _, h := range t.res.Hosts {
		if h != t.host && slices.ContainsFunc(h.Volumes, func(v *config.Volume) bool { return !v.Diskless() }) {
			n++
		}
	}
	return max(n, 1)
}

// option returns the value of an option that the user gave, or "".
func (a *app) option(name string) string { return a.given().First(name) }

func (a *app) forgetPeer(t target) []*call {
	var out []*call
	for _, k := range t.links() {
		var offline []*call
		for _, v := range t.disks() {
			offline = append(offline, meta(t.res.Name, v, []string{"--node-id=" + peerID(k)}, "forget-peer", a.passOn()...))
		}
		// urbdsetup's forget-peer takes no --force.
		out = append(out, setup(t.res.Name, "forget-peer", t.res.Name, peerID(k)).or(offline...))
	}
	return out
}

// generationCalls composes get-gi and show-gi. They ask the daemon first, and read the meta data of a detached volume
// otherwise.
func generationCalls(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		var out []*call
		for _, v := range t.disks() {
			for _, k := range t.links() {
				offline := meta(t.res.Name, v, []string{"--node-id=" + peerID(k)}, name, a.passOn()...)
				out = append(out, setup(t.res.Name, name, t.res.Name, peerID(k), itoa(v.VNR)).or(offline))
			}
		}
		return out
	}
}

func (a *app) invalidate(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		args := append([]string{itoa(v.Minor)}, a.passed("sync-from-peer-node-id", "reset-bitmap")...)
		if t.onlyK != nil && a.option("sync-from-peer-node-id") == "" {
			args = append(args, "--sync-from-peer-node-id="+peerID(*t.onlyK))
		}
		offline := meta(t.res.Name, v, nil, "invalidate", a.passed("force")...)
		out = append(out, setup(t.res.Name, "invalidate", args...).or(offline).unless(11, 16, 17))
	}
	return out
}

func (a *app) resize(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		out = append(out, a.resizeTo(t, v)...)
	}
	return out
}

// resizeTo composes the resize of v to the configured size, or to the whole lower disk. The check-resize after it
// records the disk's size, by which the meta data are found after the next growth.
func (a *app) resizeTo(t target, v *config.Volume) []*call {
	var size config.List
	for _, s := range v.DiskOptions {
		if s.Option.Name == "size" {
			size = append(size, s)
		}
	}
	resize := setup(t.res.Name, "resize", append([]string{itoa(v.Minor)}, a.override(size)...)...)
	if !a.underDRBDName() {
		resize.timeoutClass = forever // Zeroing the new space may take hours.
	}
	return []*call{resize, setup(t.res.Name, "check-resize", itoa(v.Minor)).tolerant()}
}

func (a *app) checkResize(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		calls := a.resizeTo(t, v)
		calls[0].or(meta(t.res.Name, v, nil, "check-resize"))
		calls[0].hideElse = true
		out = append(out, calls...)
	}
	return out
}

// setGI writes the generations that the user gave before the command.
func (a *app) setGI(t target) []*call {
	var out []*call
	for _, k := range t.links() {
		out = append(out, meta(t.res.Name, t.only, []string{"--node-id=" + peerID(k)}, "set-gi", a.passOn()...))
	}
	return out
}

// waitCalls composes wait-connect and wait-sync for whatever was named.
func waitCalls(name string) func(*app, target) []*call {
	return func(a *app, t target) []*call {
		opts := a.override(reversed(t.res.Startup))
		if t.onlyK == nil {
			return []*call{setup(t.res.Name, name+"-resource", append([]string{t.res.Name}, opts...)...)}
		}
		if t.only == nil {
			return []*call{setup(t.res.Name, name+"-connection", append([]string{t.res.Name, peerID(*t.onlyK)}, opts...)...)}
		}
		return []*call{setup(t.res.Name, name+"-volume", append([]string{t.res.Name, peerID(*t.onlyK), itoa(t.only.VNR)}, opts...)...)}
	}
}

// reversed returns the startup options that the wait commands take, which are all but stacked-timeouts.
func reversed(list config.List) config.List {
	return without(list, "stacked-timeouts")
}
