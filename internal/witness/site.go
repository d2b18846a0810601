package witness

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/witness/link"
)

// A site is the set of resources that share one token. It has its own quota of everything that it could exhaust:
// memory, descriptors and disk space through its limit of volumes, and rate limits on its packets, its disk writes and
// its log.
type site struct {
	w      *Witness
	number link.Number
	token  link.Token
	log    zerolog.Logger
	stores chan struct{} // It has an element for each file that is being read or written.

	mu        sync.Mutex // A resource's lock is taken first.
	resources map[link.Number]*resource
	weight    int // The sum over the resources.
	isStopped bool
	busyUntil time.Time // The rate limiter: when the packets received so far are paid off.
	calls     map[string]*call
	given     []string // The addresses that the operator wants dialed.
	barred    []string // The numbers of the resources whose keys have been replaced, the oldest first.

	barring sync.Mutex // It is held while barred is written to its file, and is taken before mu.
}

const (
	storesAtOnce = 8

	// A site may send packetsPerVolume packets per second for each volume of its limit, with bursts worth packetBurst.
	// An idle resource sends less than one, and one that is read all the time about ten.
	packetsPerVolume = 20
	packetBurst      = 10 * time.Second

	// messageCost is what a hello or a description counts, in packets. It may cost a handshake and a write to the disk.
	messageCost = 20
)

func (w *Witness) openSite(e siteEntry) (*site, error) {
	s := &site{w: w, number: e.token.Site(), token: e.token, stores: make(chan struct{}, storesAtOnce),
		resources: map[link.Number]*resource{}, calls: map[string]*call{}}
	s.log = w.Log.With().Str("site", e.Name).Logger().Sample(&zerolog.BurstSampler{Burst: uint32(10 * w.SiteLimit), Period: time.Hour})
	s.loadBarred()
	numbers, err := w.Folder.registered(s.number)
	for _, n := range numbers {
		r := s.newResource(n)
		r.load()
		s.resources[n] = r
		s.weight += r.weight
	}
	return s, err
}

func (s *site) allResources() []*resource {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.resources))
}

// stop ends the site's links, and returns when nothing more is written.
func (s *site) stop() {
	s.mu.Lock()
	s.isStopped = true
	s.mu.Unlock()
	for _, r := range s.allResources() {
		r.close()
	}
}

// resource returns a resource, which is made if it is new. It returns nil if the site has stopped.
func (s *site) resource(n link.Number) *resource {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isStopped {
		return nil
	}
	if s.resources[n] == nil {
		s.resources[n] = s.newResource(n)
	}
	return s.resources[n]
}

// forget takes out a resource that has been closed.
func (s *site) forget(r *resource) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.resources, r.number)
	s.weight -= r.weight
}

// reserve changes the site's weight, unless that would grow beyond its limit.
func (s *site) reserve(more int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if more > 0 && s.weight+more > s.w.SiteLimit {
		return false
	}
	s.weight += more
	return true
}

func (s *site) isFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.weight >= s.w.SiteLimit
}

// throttle charges the site for some packets, and sleeps if it has exceeded its rate.
func (s *site) throttle(packets int) {
	now := time.Now()
	s.mu.Lock()
	if s.busyUntil.Before(now) {
		s.busyUntil = now
	}
	s.busyUntil = s.busyUntil.Add(time.Duration(packets) * time.Second / time.Duration(packetsPerVolume*max(s.w.SiteLimit, 100)))
	wait := s.busyUntil.Sub(now) - packetBurst
	s.mu.Unlock()
	if wait > 0 {
		_ = pause.For(s.w.ctx, wait)
	}
}

// isThrottled reports whether throttle would sleep. New callers are then dropped instead, because nothing bounds their
// number.
func (s *site) isThrottled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Until(s.busyUntil) > packetBurst
}

// useDisk runs f when one of the site's storesAtOnce slots is free. Each call may block a thread.
func (s *site) useDisk(f func()) {
	s.stores <- struct{}{}
	defer func() { <-s.stores }()
	f()
}

// serve handles an authenticated caller. If the caller gets a link, serve calls linked, and serves the link until it
// ends.
func (s *site) serve(c *session, linked func()) {
	var hello link.Hello
	if link.ReadMessage(c.secure, &hello) != nil || s.isThrottled() {
		return
	}
	s.throttle(messageCost)
	r, err := s.handleHello(c, &hello)
	if err == nil && r != nil {
		linked()
		r.serve(c)
		return
	}
	answer := link.Welcome{Greeting: link.OwnGreeting}
	if err != nil {
		s.log.Warn().Stringer("id", c.id.Resource).Uint8("peer_node_id", c.id.Node).Stringer("from", sourceOf(c.tcp)).Err(err).Msg("a server is turned away")
		answer.Refusal, _ = errors.AsType[link.Refusal](err)
		answer.Refusal = cmp.Or(answer.Refusal, link.ErrUnfit)
	}
	_, _ = c.secure.Write(link.MessageFrame(answer)) // A caller who has gone needs no answer.
}

// handleHello carries out the intent of a hello. It returns the resource if the caller wants a link.
func (s *site) handleHello(c *session, hello *link.Hello) (*resource, error) {
	c.release = hello.Release
	if err := release.Accept("the server", c.release); err != nil {
		return nil, err
	}
	switch {
	case hello.Intent == link.IntentCheck && s.isFull():
		return nil, link.ErrFull
	case hello.Intent == link.IntentCheck:
		return nil, nil
	case hello.Intent != link.IntentRemove && (hello.Intent != link.IntentLink || hello.Resource == nil):
		return nil, errors.New("its hello is of a kind that this release does not know")
	}
	for {
		r := s.resource(c.id.Resource)
		if r == nil {
			return nil, link.ErrUnknownToken
		}
		if hello.Intent == link.IntentRemove {
			return nil, r.remove(c.id.Node, hello.Bars)
		}
		if err := r.admit(c, hello); err != errClosed { // Otherwise another caller has removed it meanwhile.
			return r, err
		}
	}
}
