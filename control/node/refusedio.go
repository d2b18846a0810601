package node

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// refusedIO is what a Secondary remembers of the opens, requests and peers that it has refused. The
// resource's mu guards it.
type refusedIO struct {
	lastOpen          lastRefusal
	lastPeerPromotion lastRefusal
	writerRefusedAt   time.Time                 // When a request last waited in vain for a promotion.
	timedOutMount     int                       // The process id of the last mount(8) that has waited in vain for a peer.
	writes            map[uint32]*refusedWrites // It is indexed by volume.
	guardedUntil      map[uint32]time.Duration  // Until when, since boot, a volume may have seemed blank; see formatguard.go.

	// keepsClients says that clients of sockets keep their connections after a forced demotion; see
	// forceddemotion.go.
	keepsClients bool
}

// lastRefusal is the reason for a refusal that was logged last.
type lastRefusal struct {
	why    string
	logged time.Time
}

// isNews reports whether a reason should be logged, and notes it if so. The same reason is logged once a
// minute.
func (l *lastRefusal) isNews(why string) bool {
	news := why != l.why || time.Since(l.logged) > time.Minute
	if news {
		l.why, l.logged = why, time.Now()
	}
	return news
}

// refuseOpen returns an error that says why an open is refused. It also logs the reason, unless it has
// just done so, because the user of a block device sees no more than EIO.
func (r *resource) refuseOpen(who string, write bool, res control.Result) error {
	what := "read"
	if write {
		what = "promoted"
	}
	why := fmt.Sprintf("the resource is Secondary here and can't be %s: %s", what, explainRefusal(res))
	if res.Code == genl.SSDeviceInUse {
		why += " (" + cmp.Or(r.describeUsers(), "they are not known by name") + ")"
	}
	r.mu.Lock()
	news := r.refusedIO.lastOpen.isNews(why)
	r.mu.Unlock()
	if news {
		r.log.Info().Str("of", who).Str("why", why).Msg("open refused")
	}
	return errors.New(why)
}

func explainRefusal(res control.Result) string {
	switch res.Code {
	case genl.SSTwoPrimaries:
		return "a peer is Primary: use it there, or demote that"
	case genl.SSPrimaryReader, genl.SSCWFailedByPeer:
		return "a peer refuses, as it does while somebody reads there: see open: in its status"
	case genl.SSDeviceInUse:
		return staleUsersMessage
	case genl.SSNeedConnection:
		return "a peer that may have newer data is not connected: wait for it, or make sure that it is off and go on alone by urbdadm primary --force"
	case genl.SSNoUpToDateDisk:
		return "no disk within reach is UpToDate: connect, or attach. If the newer data are lost for good, go on by urbdadm primary --force"
	}
	if len(res.Info) > 0 {
		return strings.Join(res.Info, "; ")
	}
	return res.Code.String()
}

// The rest of this file logs and counts the writes that a Secondary refuses. The page cache may have
// accepted them long before, and then only fsync tells the writer. ublk does not say whether a write comes
// from the page cache, so all of them count.

// refusedWrites counts the refused writes of one volume. The resource's mu guards it.
type refusedWrites struct {
	total  uint64
	logged uint64 // The total that the last warning named.
	quiet  bool   // A warning was logged less than refusedWritesPause ago.
}

// refusedWritesPause is the time between two warnings about one volume. Writes that are refused
// in between are in the next warning.
const refusedWritesPause = time.Second

// countRefusedWrites notes that n writes to a volume have failed for a reason.
func (r *resource) countRefusedWrites(vol uint32, n int, why error) {
	r.mu.Lock()
	if r.refusedIO.writes == nil {
		r.refusedIO.writes = map[uint32]*refusedWrites{}
	}
	w := r.refusedIO.writes[vol]
	if w == nil {
		w = &refusedWrites{}
		r.refusedIO.writes[vol] = w
	}
	w.total += uint64(n)
	quiet := w.quiet
	w.quiet = true
	r.mu.Unlock()
	if quiet {
		return
	}
	for r.warnOfRefusedWrites(vol, w, why) {
		r.sleep(r.lifetime, refusedWritesPause)
	}
}

// warnOfRefusedWrites logs the writes that were refused since the last warning. It returns false if
// there were none.
func (r *resource) warnOfRefusedWrites(vol uint32, w *refusedWrites, why error) bool {
	r.mu.Lock()
	total, fresh := w.total, w.total-w.logged
	w.logged, w.quiet = total, fresh > 0
	r.mu.Unlock()
	if fresh > 0 {
		r.log.Warn().Uint32("volume", vol).Uint64("writes", fresh).Uint64("total", total).AnErr("why", why).
			Msg("writes were refused: if they came through the page cache, their data are lost, and only fsync tells the writer")
	}
	return fresh > 0
}

// refusedWriteCount returns how many writes to a volume were refused since the daemon brought the
// resource up. The caller holds mu.
func (r *resource) refusedWriteCount(vol uint32) uint64 {
	if w := r.refusedIO.writes[vol]; w != nil {
		return w.total
	}
	return 0
}
