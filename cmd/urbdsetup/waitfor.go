package main

import (
	"fmt"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// quietWait is how long wait-connect and wait-sync keep silent. Most connections are made within that time.
const quietWait = 2 * time.Second

// tellWhatIsAwaited prints why the wait does not end, once for each reason. It returns how long it is still
// going to keep silent, or 0 if that time has passed.
func (w *waiter) tellWhatIsAwaited() (silence time.Duration) {
	if silence = quietWait - time.Since(w.started); silence > 0 {
		return silence
	}
	w.eachUnreached(func(r *control.Resource, c *control.Connection, pd *control.PeerDevice) {
		switch repl := pd.Info.ReplState; {
		case c.Info.State <= genl.Disconnecting: // givenUp speaks of these.
		case c.Info.State != genl.Connected:
			w.tellOnce(fmt.Sprintf("%s: waiting for %s to connect. 'urbdadm health %[1]s' says why it does not.", r.Name, c.Net.Name))
		case repl == genl.PausedSyncS || repl == genl.PausedSyncT:
			w.tellOnce(fmt.Sprintf("%s: waiting for the resync with %s, which is paused. 'urbdadm health %[1]s' says why.", r.Name, c.Net.Name))
		case repl == genl.Off:
			w.tellOnce(fmt.Sprintf("%s: waiting for %s to replicate volume %d. 'urbdadm health %[1]s' says why it does not.", r.Name, c.Net.Name, pd.Volume))
		}
	})
	return 0
}

// tellWhatWasLeftOut names the connections that a successful wait has not waited for.
func (w *waiter) tellWhatWasLeftOut() {
	w.eachUnreached(func(r *control.Resource, c *control.Connection, _ *control.PeerDevice) {
		w.tellOnce(fmt.Sprintf("%s: the connection to %s is %v, so it was not waited for. 'urbdadm health %[1]s' says why.", r.Name, c.Net.Name, c.Info.State))
	})
}

// eachUnreached calls do for each peer device in scope that is not yet as the command wants it.
func (w *waiter) eachUnreached(do func(*control.Resource, *control.Connection, *control.PeerDevice)) {
	r := w.model.find(w.filter)
	for i := 0; r != nil && i < len(r.Connections); i++ {
		c := &r.Connections[i]
		for j := range c.PeerDevices {
			if pd := &c.PeerDevices[j]; w.inScope(c, pd) && !w.reached(pd.Info.ReplState) {
				do(r, c, pd)
			}
		}
	}
}

func (w *waiter) tellOnce(text string) {
	if !w.told[text] {
		w.told[text] = true
		w.live.Set("")
		w.t.advise(text)
	}
}
