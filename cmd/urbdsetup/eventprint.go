package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
)

// This file prints the lines of events2, exactly as drbdsetup does. It compares two states of a resource, and prints
// one line for each object that differs: the resource, a connection, a device, a peer device (a volume on a peer) or a
// path. The parameter isNew is the action for a new object: "exists" in the first dump, and "create" later. A transient
// state is one that the daemon is about to change again.

// eventPrinter prints the lines of events2.
type eventPrinter struct {
	w          io.Writer
	paint      painter
	timestamps bool
	statistics bool
	full       bool // --full: a line has all values of its object, also the unchanged ones.
	diff       bool // --diff: values are printed as key:old->new.
	verbose    int  // How detailed the statistics of a peer device are.

	held map[string]client.Promotion // By resource, the values that were printed last in a transient state.
}

func newEventPrinter(w io.Writer, c *call) (*eventPrinter, error) {
	p := &eventPrinter{
		w: w, timestamps: c.has("timestamps"), full: c.has("full"), diff: c.has("diff"),
		statistics: c.has("statistics") || c.has("full"), held: map[string]client.Promotion{},
	}
	for _, f := range []string{"statistics", "full"} {
		if c.has(f) {
			p.verbose++
		}
	}
	_, err := newPainter(w, c) // This only refuses an unknown --color.
	return p, err
}

func (p *eventPrinter) line(format string, args ...any) {
	fmt.Fprintf(p.w, p.prefix()+format+"\n", args...)
}

func (p *eventPrinter) prefix() string {
	if !p.timestamps {
		return ""
	}
	return time.Now().Format("2006-01-02T15:04:05.000000-07:00 ")
}

// groups collects the words of one line.
type groups struct {
	words []string
	*eventPrinter
}

func (g *groups) add(words ...string) { g.words = append(g.words, words...) }

// one adds key:value, or with --diff key:old->value. old is "" if it is unknown.
func (g *groups) one(key, old, value string) {
	switch {
	case !g.diff || old == value:
		g.add(key + ":" + value)
	case old == "":
		g.add(key + ":UNKNOWN->" + value)
	default:
		g.add(key + ":" + old + "->" + value)
	}
}

// print prints the line, with the collected words behind the action and the object.
func (g *groups) print(action, object string) {
	g.line("%s", strings.Join(append([]string{action, object}, g.words...), " "))
}

// delta prints how a resource has changed. old is nil for a new resource, which gets the action isNew. next is nil for
// a resource that is gone.
func (p *eventPrinter) delta(isNew string, old, next *control.Resource) {
	p.change(isNew, old, next, false)
}

// change is delta for a state that may be transient.
func (p *eventPrinter) change(isNew string, old, next *control.Resource, transient bool) {
	if next == nil {
		delete(p.held, old.Name)
		p.destroyed(old, &control.Resource{Name: old.Name})
		p.line("destroy resource name:%s", old.Name)
		return
	}
	was := old
	if was == nil {
		was = &control.Resource{}
	}
	p.resource(isNew, old, next, transient)
	for i := range next.Connections {
		p.connection(isNew, next, was.Connection(next.Connections[i].PeerNodeID), &next.Connections[i])
	}
	for i := range next.Devices {
		p.device(isNew, next, was.Device(next.Devices[i].Volume), &next.Devices[i])
	}
	for i := range next.Connections {
		p.inside(isNew, next, was.Connection(next.Connections[i].PeerNodeID), &next.Connections[i])
	}
	p.destroyed(was, next)
}

// inside prints the changes of the peer devices and paths of a connection that still exists.
func (p *eventPrinter) inside(isNew string, r *control.Resource, old, c *control.Connection) {
	was := old
	if was == nil {
		was = &control.Connection{}
	}
	for i := range c.PeerDevices {
		p.peerDevice(isNew, r, c, was.PeerDevice(c.PeerDevices[i].Volume), &c.PeerDevices[i])
	}
	for i := range c.Paths {
		p.path(isNew, r, c, findPath(was, c.Paths[i].Path), &c.Paths[i])
	}
	p.emptied(r.Name, was, c)
}

func findPath(c *control.Connection, path control.Path) *control.PathState {
	i := slices.IndexFunc(c.Paths, func(s control.PathState) bool { return s.Path == path })
	if i < 0 {
		return nil
	}
	return &c.Paths[i]
}

// emptied prints the paths and peer devices that a connection has lost.
func (p *eventPrinter) emptied(name string, old, next *control.Connection) {
	for i := range old.Paths {
		if s := &old.Paths[i]; findPath(next, s.Path) == nil {
			p.line("destroy path %s", pathKeys(name, old, s))
		}
	}
	for i := range old.PeerDevices {
		if v := old.PeerDevices[i].Volume; next.PeerDevice(v) == nil {
			p.line("destroy peer-device %s volume:%d", connKeys(name, old), v)
		}
	}
}

// destroyed prints the connections and devices that are gone, children first.
func (p *eventPrinter) destroyed(old, next *control.Resource) {
	for i := range old.Connections {
		if c := &old.Connections[i]; next.Connection(c.PeerNodeID) == nil {
			p.emptied(next.Name, c, &control.Connection{})
			p.line("destroy connection %s", connKeys(next.Name, c))
		}
	}
	for i := range old.Devices {
		if v := old.Devices[i].Volume; next.Device(v) == nil {
			p.line("destroy device name:%s volume:%d", next.Name, v)
		}
	}
}

func connKeys(name string, c *control.Connection) string {
	return fmt.Sprintf("name:%s peer-node-id:%d conn-name:%s", name, c.PeerNodeID, c.Net.Name)
}

func pathKeys(name string, c *control.Connection, s *control.PathState) string {
	return fmt.Sprintf("%s local:%v peer:%v", connKeys(name, c), s.MyAddr, s.PeerAddr)
}

// action returns "change" for an object that was known before, and else isNew.
func action(known bool, isNew string) string {
	if known {
		return "change"
	}
	return isNew
}

// promotions returns what was printed of may_promote and promotion_score, and what is to be printed
// now. Neither rises in a transient state: a disk may look good in the moment before the daemon
// finds it Outdated, and a cluster manager would start its services.
func (p *eventPrinter) promotions(old, r *control.Resource, transient bool) (was, is client.Promotion) {
	was, held := p.held[r.Name]
	if !held && old != nil {
		was = client.PromotionOf(old)
	}
	is = client.PromotionOf(r)
	delete(p.held, r.Name)
	if transient {
		is = client.Promotion{May: is.May && was.May, Score: min(is.Score, was.Score)}
		p.held[r.Name] = is
	}
	return was, is
}

func (p *eventPrinter) resource(isNew string, old, r *control.Resource, transient bool) {
	g := &groups{eventPrinter: p}
	i, was := &r.Info, &genl.ResourceInfo{}
	oldPromotion, newPromotion := p.promotions(old, r, transient)
	known := old != nil
	var role, susp, fail, may string
	if known {
		was = &old.Info
		role, susp, fail, may = p.paint.role(was.Role), suspendedText(was), yesNo(was.FailIO), yesNo(oldPromotion.May)
	}
	roleChanged := !known || was.Role != i.Role
	suspChanged := !known || susp != suspendedText(i)
	failChanged := !known || was.FailIO != i.FailIO
	statsChanged := p.statistics && (!known || old.Stats != r.Stats)
	promotionChanged := !known || oldPromotion != newPromotion
	if !roleChanged && !suspChanged && !failChanged && !statsChanged && !promotionChanged {
		return
	}
	g.add("name:" + r.Name)
	if roleChanged || p.full {
		g.one("role", role, p.paint.role(i.Role))
	}
	if suspChanged || p.full {
		g.one("suspended", susp, suspendedText(i))
	}
	if failChanged || p.full {
		g.one("force-io-failures", fail, yesNo(i.FailIO))
	}
	if statsChanged || p.full {
		g.add("write-ordering:" + writeOrdering(r.Stats.WriteOrdering))
	}
	if promotionChanged || p.full {
		if p.diff { // drbdsetup prints both values, even if only one has changed.
			g.add("may_promote:"+cmp.Or(may, "UNKNOWN")+"->"+yesNo(newPromotion.May), fmt.Sprintf("promotion_score:%d->%d", oldPromotion.Score, newPromotion.Score))
		} else {
			g.add("may_promote:"+yesNo(newPromotion.May), fmt.Sprintf("promotion_score:%d", newPromotion.Score))
		}
	}
	g.print(action(known, isNew), "resource")
}

func (p *eventPrinter) device(isNew string, r *control.Resource, old, d *control.Device) {
	g := &groups{eventPrinter: p}
	i, known := &d.Info, old != nil
	was, oldStats := &genl.DeviceInfo{}, (*genl.DeviceStatistics)(nil)
	if known {
		was, oldStats = &old.Info, &old.Stats
	}
	infoChanged := !known || was.DiskState != i.DiskState || was.HasQuorum != i.HasQuorum || was.IsOpen != i.IsOpen
	statsChanged := p.statistics && (!known || old.Stats != d.Stats)
	if !infoChanged && !statsChanged {
		return
	}
	g.add("name:"+r.Name, fmt.Sprintf("volume:%d", d.Volume), fmt.Sprintf("minor:%d", d.Minor))
	if infoChanged || p.full {
		before := func(s string) string { return when(known, s) }
		g.one("backing_dev", before(backingDev(was)), backingDev(i))
		g.one("disk", before(p.paint.disk(was.DiskState)), p.paint.disk(i.DiskState))
		g.one("client", before(yesNo(was.IntentionalDiskless)), yesNo(i.IntentionalDiskless))
		g.one("open", before(yesNo(was.IsOpen)), yesNo(i.IsOpen))
		if known || !p.diff { // With --diff, drbdsetup prints no quorum for a new device.
			g.one("quorum", before(yesNo(was.HasQuorum)), yesNo(i.HasQuorum))
		}
	}
	if statsChanged || p.full {
		shown := oldStats
		if p.full {
			shown = nil
		}
		g.add(deviceStatistics(shown, &d.Stats, p.verbose > 0)...)
		if b := blockedText(oldStats, &d.Stats, p.verbose > 0); b != "" {
			g.add("blocked:" + b)
		}
	}
	g.print(action(known, isNew), "device")
}

func (p *eventPrinter) connection(isNew string, r *control.Resource, old, c *control.Connection) {
	g := &groups{eventPrinter: p}
	i, known := &c.Info, old != nil
	var state, role string
	var oldStats *genl.ConnectionStatistics
	if known {
		state, role, oldStats = p.paint.conn(old.Info.State), p.paint.peerRole(old.Info.Role), &old.Stats
	}
	stateChanged := !known || old.Info.State != i.State
	roleChanged := !known || old.Info.Role != i.Role
	statsChanged := p.statistics && (!known || old.Stats != c.Stats)
	if !stateChanged && !roleChanged && !statsChanged {
		return
	}
	g.add(connKeys(r.Name, c))
	if stateChanged || p.full {
		g.one("connection", state, p.paint.conn(i.State))
	}
	if roleChanged || p.full {
		g.one("role", role, p.paint.peerRole(i.Role))
	}
	if statsChanged || p.full {
		if p.full {
			oldStats = nil
		}
		g.add(connectionStatistics(oldStats, &c.Stats)...)
	}
	g.print(action(known, isNew), "connection")
}

// peerDevice prints a line for any change of statistics, even if the line then
// says nothing more than which peer device it was.
func (p *eventPrinter) peerDevice(isNew string, r *control.Resource, c *control.Connection, old, d *control.PeerDevice) {
	g := &groups{eventPrinter: p}
	i, known := &d.Info, old != nil
	was := &genl.PeerDeviceInfo{}
	if known {
		was = &old.Info
	}
	replChanged := !known || was.ReplState != i.ReplState
	diskChanged := !known || was.DiskState != i.DiskState
	clientChanged := was.PeerIntentionalDiskless != i.PeerIntentionalDiskless
	suspChanged := !known || resyncSuspended(was) != resyncSuspended(i)
	// The first line of a resync says how much is out of sync, also if that is nothing and no figure has changed.
	beginsResync := replChanged && (i.ReplState == genl.SyncSource || i.ReplState == genl.SyncTarget)
	statsChanged := !known || old.Stats != d.Stats || beginsResync && p.statistics
	if !replChanged && !diskChanged && !suspChanged && !statsChanged {
		return
	}
	before := func(s string) string { return when(known, s) }
	g.add(connKeys(r.Name, c), fmt.Sprintf("volume:%d", d.Volume))
	if replChanged || p.full {
		g.one("replication", before(p.paint.repl(was.ReplState)), p.paint.repl(i.ReplState))
	}
	if diskChanged || clientChanged || p.full {
		g.one("peer-disk", before(p.paint.peerDisk(was.DiskState)), p.paint.peerDisk(i.DiskState))
		g.one("peer-client", before(yesNo(was.PeerIntentionalDiskless)), yesNo(i.PeerIntentionalDiskless))
	}
	if suspChanged || p.full {
		g.one("resync-suspended", before(resyncSuspended(was)), resyncSuspended(i))
	}
	if statsChanged || p.full {
		if detailed(&d.Stats) {
			done, _ := donePercent(nil, d)
			g.add(fmt.Sprintf("done:%.2f", done))
		}
		if p.statistics {
			g.add(peerDeviceStatistics(&d.Stats, p.verbose)...)
		}
	}
	g.print(action(known, isNew), "peer-device")
}

func (p *eventPrinter) path(isNew string, r *control.Resource, c *control.Connection, old, s *control.PathState) {
	if old != nil && old.Established == s.Established {
		return
	}
	g := &groups{eventPrinter: p}
	g.add(pathKeys(r.Name, c, s))
	g.one("established", when(old != nil, yesNo(old != nil && old.Established)), yesNo(s.Established))
	g.print(action(old != nil, isNew), "path")
}
