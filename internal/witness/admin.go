package witness

import (
	"context"
	"path/filepath"
	"time"

	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/internal/unixsock"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file is the admin socket, through which the commands ask the running witness for what is not in its folder.

type adminRequest struct {
	SendTest bool `json:"SendTest"`
}

type adminReply struct {
	Connected map[string]int    `json:"Connected"` // How many servers have a link, by resourceKey.
	Test      sender.TestResult `json:"Test"`
}

func resourceKey(site, resource link.Number) string { return site.String() + "/" + resource.String() }

func (f Folder) socketPath() string { return filepath.Join(string(f), "witness.sock") }

func (f Folder) askWitness(q adminRequest, timeout time.Duration) (reply adminReply, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err = unixsock.Call(ctx, f.socketPath(), q, &reply)
	return reply, err
}

// serveAdmin does not fail, because a witness also votes in a folder that can have no socket.
func (w *Witness) serveAdmin() (stop func()) {
	stop, err := unixsock.Serve(w.Folder.socketPath(), w.answerAdmin)
	if err != nil {
		w.Log.Warn().Err(err).Msg("'urbd witness notify test' cannot reach this witness")
		return func() {}
	}
	return stop
}

func (w *Witness) answerAdmin(q adminRequest) adminReply {
	if q.SendTest {
		w.readNotifyConfig() // The settings may have been written a moment ago.
		return adminReply{Test: sender.SendTest(w.ctx, machineName(), w.notifyConfig.Load().settings)}
	}
	connected := map[string]int{}
	for _, s := range w.allSites() {
		for _, r := range s.allResources() {
			connected[resourceKey(s.number, r.number)] = len(r.linkSummary.Load().linked)
		}
	}
	return adminReply{Connected: connected}
}
