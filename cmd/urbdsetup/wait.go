package main

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// This file has the commands wait-connect-* and wait-sync-*. They follow the daemon's events until each peer device in
// scope, which is a volume on a peer, has reached the wanted state or its timeout. As in DRBD, the daemon says which of
// three timeouts applies to each: the ordinary one, that for a degraded cluster, or that for an outdated peer.

// waitConnect waits until the peer devices in scope replicate or resync.
func waitConnect(t *tool, c *call) int {
	return wait(t, c, func(r genl.Repl) bool { return r >= genl.Established })
}

// waitSync waits until they replicate and no resync is left.
func waitSync(t *tool, c *call) int {
	return wait(t, c, func(r genl.Repl) bool { return r == genl.Established })
}

// waiter waits for peer devices, each with the time limit of its own kind.
type waiter struct {
	stream
	t         *tool
	c         *call
	reached   func(genl.Repl) bool
	limits    [3]time.Duration // The timeouts by their type. 0 means no limit.
	afterSB   bool             // --wait-after-sb: keep waiting for a connection that is StandAlone.
	started   time.Time
	kinds     map[genl.CfgContext]uint32 // timeout type of each peer device
	mentioned map[genl.CfgContext]bool   // The StandAlone connections about which a message has been printed.
	live      *terminal.Line             // The line that shows the progress.

	toldOfSmallDisk map[uint32]bool // by node id
	told            map[string]bool // The lines of tellOnce.
}

func wait(t *tool, c *call, reached func(genl.Repl) bool) int {
	limits, err := waitLimits(t, c)
	if err != nil {
		return t.fail(err)
	}
	after, given := c.given["wait-after-sb"]
	w := &waiter{
		client: t.client, filter: c.id.ResourceName, t: t, c: c, reached: reached, limits: limits,
		afterSB: given && after != "no", started: time.Now(),
		kinds: map[genl.CfgContext]uint32{}, mentioned: map[genl.CfgContext]bool{}, live: terminal.NewLine(t.err),
		toldOfSmallDisk: map[uint32]bool{}, told: map[string]bool{},
	}
	defer w.live.Set("")
	if err := w.subscribe(rcvbufDefault); err != nil {
		return t.fail(err)
	}
	if _, err := w.reload(); err != nil {
		return t.fail(err)
	}
	if w.model.find(w.filter) == nil {
		return t.noResource(w.filter)
	}
	defer w.client.Watch()()
	return w.run()
}

// waitLimits reads the three timeouts. It lowers each to the one before it, if that is shorter.
func waitLimits(t *tool, c *call) ([3]time.Duration, error) {
	var out [3]time.Duration
	for i, name := range []string{"wfc-timeout", "degr-wfc-timeout", "outdated-wfc-timeout"} {
		text, given := c.given[name]
		if !given {
			text = "0"
		}
		var err error
		if out[i], err = waitLimit(name, text); err != nil {
			return out, err
		}
		if i > 0 && out[i-1] > 0 && (out[i] == 0 || out[i] > out[i-1]) {
			if given {
				fmt.Fprintf(t.err, "%s implicitly set to %ds\n", name, out[i-1]/time.Second)
			}
			out[i] = out[i-1]
		}
	}
	return out, nil
}

// waitLimit reads the value of the option with that name.
func waitLimit(name, text string) (time.Duration, error) {
	const most = 300000
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > most {
		return 0, refusal.Because("%s => %s out of range [0..%d]", name, text, most).
			Then("Give --%s a number of seconds, or 0 to wait without a limit.", name)
	}
	return time.Duration(n) * time.Second, nil
}

func (w *waiter) run() int {
	for {
		open, expired, next := w.countWaiting()
		hopeless := w.tellOfSmallDisks()
		w.live.Set(w.progress())
		switch {
		case hopeless && !w.t.underDRBDName(): // drbdsetup goes on waiting, and succeeds if the connection is StandAlone.
			return exitNotFound
		case open == 0 && expired > 0:
			w.t.advise(fmt.Sprintf("The time limit has passed. 'urbdadm health %s' says what is still missing.", w.filter))
			return exitTimeout
		case open == 0:
			w.tellWhatWasLeftOut()
			return exitOK
		}
		if silence := w.tellWhatIsAwaited(); silence > 0 && (next == 0 || silence < next) {
			next = silence
		}
		d, err := w.next(next)
		for err == nil && d.transient {
			d, err = w.next(next)
		}
		switch {
		case errors.Is(err, errLost):
			_, err = w.reload()
		case timedOut(err):
			continue
		case errors.Is(err, netlink.ErrGone):
			w.t.advise("The daemon has ended during the wait. " + adviseOnError(err))
			return exitGone
		}
		if err != nil {
			return w.t.fail(err)
		}
	}
}

// countWaiting counts the peer devices that are still waited for and those whose timeout has expired. next is the time
// until the next timeout, or 0 if there is none.
func (w *waiter) countWaiting() (open, expired int, next time.Duration) {
	r := w.model.find(w.filter)
	if r == nil {
		return 0, 0, 0
	}
	for i := range r.Connections {
		c := &r.Connections[i]
		for j := range c.PeerDevices {
			pd := &c.PeerDevices[j]
			if !w.inScope(c, pd) || w.reached(pd.Info.ReplState) || w.givenUp(r, c) {
				continue
			}
			left, limited := w.left(r, c, pd)
			switch {
			case limited && left <= 0:
				expired++
				continue
			case limited && (next == 0 || left < next):
				next = left
			}
			open++
		}
	}
	return open, expired, next
}

// progress returns the text of the progress line, for the first awaited peer device that has a resync or a verify.
func (w *waiter) progress() string {
	r := w.model.find(w.filter)
	for i := 0; r != nil && i < len(r.Connections); i++ {
		c := &r.Connections[i]
		for j := range c.PeerDevices {
			pd := &c.PeerDevices[j]
			if text := progressText(r.Device(pd.Volume), pd); text != "" && w.inScope(c, pd) && !w.reached(pd.Info.ReplState) {
				return fmt.Sprintf("%s:%s/%d %v %s", r.Name, c.Net.Name, pd.Volume, pd.Info.ReplState, text)
			}
		}
	}
	return ""
}

func (w *waiter) inScope(c *control.Connection, pd *control.PeerDevice) bool {
	id := w.c.id
	return (id.PeerNodeID == genl.NoNode || id.PeerNodeID == c.PeerNodeID) &&
		(id.Volume == genl.NoVolume || id.Volume == pd.Volume)
}

// givenUp reports whether a connection is StandAlone or about to be, and so will not come back by itself.
func (w *waiter) givenUp(r *control.Resource, c *control.Connection) bool {
	if c.Info.State > genl.Disconnecting {
		return false
	}
	if id := control.ConnectionID(r, c); w.afterSB && !w.mentioned[id] {
		w.mentioned[id] = true
		fmt.Fprintf(w.t.err, "drbd %s connection to peer-id %d ('%s') is %v, but I'm configured to wait anways (--wait-after-sb)\n",
			r.Name, c.PeerNodeID, c.Net.Name, c.Info.State)
	}
	return !w.afterSB
}

// left returns how much longer a peer device is waited for, and whether there is a limit at all.
func (w *waiter) left(r *control.Resource, c *control.Connection, pd *control.PeerDevice) (time.Duration, bool) {
	id := control.ConnectionID(r, c)
	id.Volume = pd.Volume
	kind, known := w.kinds[id]
	if !known {
		kind = w.timeoutType(id)
		w.kinds[id] = kind
	}
	limit := w.limits[kind]
	return limit - time.Since(w.started), limit > 0
}

// timeoutType asks the daemon which limit applies; a peer device that has just
// gone gets the ordinary one.
func (w *waiter) timeoutType(id genl.CfgContext) uint32 {
	req := genl.NewMessage(genl.CmdGetTimeoutType, genl.NoMinor, 0)
	req.PutContext(id)
	var p genl.TimeoutParms
	reply, err := w.client.Do(req)
	if err != nil || client.Get(reply, &p) != nil || int(p.Type) >= len(w.limits) {
		return genl.TimeoutDefault
	}
	return p.Type
}
