package witness

import (
	"maps"
	"net"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file has the witness dial servers that have no link, because a firewall may keep them from dialing the witness.
// A link is the authenticated connection between the two. The witness dials only addresses that the operator has named,
// and addresses from which a server has connected. So a site, which is the holder of one token, cannot aim the witness
// at other machines.

// A call is the state of one address. The site's lock guards it.
type call struct {
	isBusy bool
	due    time.Time
	step   int      // The number of calls since the last one that has brought a link.
	linked *link.ID // The link that the last call has brought.
}

// callBackoff has the delays between two calls. Step 0 follows a call that has brought a link.
var callBackoff = pause.Backoff{First: 250 * time.Millisecond, Max: 4 * time.Second}

// warnAtStep is the step of callBackoff at which the log says that nobody answers at an address.
const warnAtStep = 3

func (s *site) setCalls(addresses []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.given = addresses
}

// callServers starts the calls that are due.
func (s *site) callServers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted := slices.Clone(s.given)
	for _, r := range s.resources {
		wanted = append(wanted, r.linkSummary.Load().absent...)
	}
	slices.Sort(wanted)
	maps.DeleteFunc(s.calls, func(address string, c *call) bool {
		_, isWanted := slices.BinarySearch(wanted, address)
		return !isWanted && !c.isBusy
	})
	now := time.Now()
	for _, address := range wanted {
		switch c := s.calls[address]; {
		case c == nil: // The server gets a moment to dial by itself.
			s.calls[address] = &call{due: now.Add(callBackoff.Delay(1))}
		case !c.isBusy && now.After(c.due) && !s.hasLink(c.linked):
			c.isBusy = true
			s.w.tasks.Go(func() { s.call(address, c) })
		}
	}
}

// hasLink reports whether a link is up. id may be nil. The caller holds the site's lock.
func (s *site) hasLink(id *link.ID) bool {
	if id == nil || id.Site != s.number || s.resources[id.Resource] == nil {
		return false
	}
	return slices.Contains(s.resources[id.Resource].linkSummary.Load().linked, id.Node)
}

func (s *site) call(address string, c *call) {
	var linked *link.ID
	conn, err := (&net.Dialer{Timeout: 4 * time.Second, KeepAlive: -1}).DialContext(s.w.ctx, "tcp", address)
	if err == nil {
		_, err = conn.Write([]byte(link.CallMagic)) // After an error, answer fails too, and closes the connection.
		s.w.answer(s.w.admission.enter(conn), func(id link.ID) { linked = &id })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.step++
	if linked != nil {
		c.linked, c.step = linked, 0
	} else if c.step == warnAtStep && slices.Contains(s.given, address) {
		s.log.Warn().Str("address", address).AnErr("error", err).Msg("no server waits for its witness there. The witness goes on dialing")
	}
	c.isBusy, c.due = false, time.Now().Add(callBackoff.Delay(c.step))
}
