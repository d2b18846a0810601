package witness

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file has one resource at the witness. Each of its servers connects by a link, and sends a description of the
// resource. The resource stores what must survive a restart in its registration file, and passes the link's packets to
// its voter, a diskless replication.Core. The resource's weight counts against the quota of its site, which is the set
// of resources that share one token.

// A resource is one resource of one site.
type resource struct {
	site        *site
	number      link.Number
	linkSummary atomic.Pointer[linkSummary]

	mu       sync.Mutex
	log      zerolog.Logger
	stored   registration // It has no servers until it has been written.
	weight   int          // How much it counts against the limit of its site.
	voter    *voter       // It is nil until a server comes, and after a crash.
	isClosed bool
	// isUnstored says that the file lacks the last change of stored, so the next description writes it again.
	isUnstored bool
}

// linkSummary is the state of a resource's links, published for readers that must not take its lock, which may be held
// during slow disk I/O.
type linkSummary struct {
	linked []uint8  // By node-id.
	absent []string // The addresses of the other servers.
}

var errClosed = errors.New("the resource has been closed")

func (s *site) newResource(n link.Number) *resource {
	r := &resource{site: s, number: n}
	r.adopt(registration{})
	return r
}

func (r *resource) path() string { return r.site.w.Folder.registrationPath(r.site.number, r.number) }

func (r *resource) voteFile(volume uint16) string {
	return votes.File(r.site.w.Folder.ofSite(r.site.number), r.number.String(), uint32(r.stored.Node), uint32(volume))
}

// load reads the registration, before anybody else knows the resource.
func (r *resource) load() {
	var found registration
	if err := registrationFile.Read(r.path(), &found); err != nil {
		r.log.Warn().Err(err).Msg("a registration cannot be read")
	}
	r.adopt(found)
	r.weight = r.weightOf(&found, 0)
}

func (r *resource) adopt(stored registration) {
	r.stored = stored
	r.log = r.site.log.With().Str("resource", stored.Name).Stringer("id", r.number).Logger()
	r.publish()
}

func (r *resource) publish() {
	var seen linkSummary
	for node, s := range r.stored.Servers {
		if r.voter != nil && r.voter.sessionOf(node) != nil {
			seen.linked = append(seen.linked, node)
		} else if s.Address.IsValid() {
			seen.absent = append(seen.absent, s.Address.String())
		}
	}
	r.linkSummary.Store(&seen)
}

// weightOf counts each volume once for every two servers. A volume that the core has yet to remove counts too.
func (r *resource) weightOf(next *registration, servers uint32) int {
	volumes := next.volumes()
	if r.voter != nil {
		for number, d := range r.voter.volumes {
			if d.isLeaving && !slices.Contains(volumes, number) {
				volumes = append(volumes, number)
			}
		}
	}
	return max(1, len(volumes)) * max(1, (max(bits.OnesCount32(servers), len(next.Servers))+1)/2)
}

// do runs f under the lock, and then carries out what the core wants. A site's packets reach the core, so a panic ends
// only the links of this resource. The next link starts a new core from the stored votes, as a restart would.
func (r *resource) do(f func() error) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return errClosed
	}
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
			r.log.Error().Err(err).Bytes("stack", debug.Stack()).Msg("the resource has crashed, and starts again when its servers connect. Please report this")
			r.stopVoter()
		}
	}()
	err = f()
	if r.voter != nil {
		r.voter.settle()
	}
	return err
}

func (r *resource) stopVoter() {
	if r.voter != nil {
		r.voter.stop()
		r.voter = nil
		r.publish()
	}
}

func (r *resource) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isClosed = true
	r.stopVoter()
}

// remove deletes the resource at the request of one of its servers, and with bars revokes its keys. The registration
// goes last, so that no votes remain which the site's limit does not count.
func (r *resource) remove(by uint8, bars bool) error {
	err := r.do(func() error {
		if _, isMember := r.stored.Servers[by]; !isMember && len(r.stored.Servers) > 0 {
			return link.ErrNoMember
		}
		var unbarred error
		if bars {
			unbarred = r.site.bar(r.number)
		}
		r.stopVoter()
		err := os.RemoveAll(votes.Dir(r.site.w.Folder.ofSite(r.site.number), r.number.String()))
		if err == nil {
			err = os.Remove(r.path())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", link.ErrCannotStore, err)
		}
		r.log.Info().Msg("the resource is removed")
		r.retire()
		return unbarred
	})
	if err == errClosed {
		return nil
	}
	return err
}

func (r *resource) retire() {
	r.isClosed = true
	r.site.forget(r)
}

// admit gives a server its link, in place of one that it may have had.
func (r *resource) admit(c *session, hello *link.Hello) error {
	return r.do(func() error {
		err := error(link.ErrNoMember)
		if !r.site.isBarred(r.number) {
			err = r.follow(c, hello.Resource)
		}
		if err != nil {
			if r.weight == 0 {
				r.retire() // A caller who is turned away leaves nothing behind.
			}
			return err
		}
		r.voter.connect(c)
		r.dropLeavers() // The votes may have been read only now.
		return nil
	})
}

// follow applies a server's description. The resource has the servers that members.go gives it, and the volumes that
// any of them has named last. So a change takes full effect when all servers have made it.
func (r *resource) follow(c *session, desc *link.Resource) error {
	if err := desc.Check(c.id.Node); err != nil {
		return err
	}
	if len(r.stored.Servers) > 0 && desc.Witness != r.stored.Node {
		return fmt.Errorf("it gives the witness the node-id %d, and the resource is registered with %d", desc.Witness, r.stored.Node)
	}
	servers, err := r.serversWith(c.id.Node, desc)
	if err != nil {
		return err
	}
	next := registration{Name: desc.Name, Node: desc.Witness, Servers: r.registered(servers)}
	next.Servers[c.id.Node] = serverOf(c, desc)
	if err := r.store(next, servers); err != nil {
		return err
	}
	c.desc = desc
	if r.voter == nil {
		r.voter = newVoter(r, desc)
	}
	r.voter.configure(desc, servers)
	return nil
}

func serverOf(c *session, desc *link.Resource) (s server) {
	for _, v := range desc.Volumes {
		s.Volumes = append(s.Volumes, v.Number)
	}
	if source := sourceOf(c.tcp); source.IsValid() && source == desc.Address.Addr().Unmap() {
		s.Address = netip.AddrPortFrom(source, desc.Address.Port())
	}
	return s
}

// store writes a registration if it is new, and if the site has room for it.
func (r *resource) store(next registration, servers uint32) error {
	more := r.weightOf(&next, servers) - r.weight
	if !r.site.reserve(more) {
		return link.ErrFull
	}
	old, _ := registrationFile.Encode(r.stored) // Whatever was read or written can be encoded.
	text, err := registrationFile.Encode(next)
	if err == nil && (r.isUnstored || !bytes.Equal(text, old)) {
		r.site.useDisk(func() { err = registrationFile.WriteBytes(r.path(), text) })
	}
	if err != nil && (more > 0 || !slices.Equal(next.volumes(), r.stored.volumes())) { // A full disk can still overwrite the existing votes.
		r.site.reserve(-more)
		return fmt.Errorf("%w: %w", link.ErrCannotStore, err)
	}
	r.weight += more
	r.isUnstored = err != nil
	r.adopt(next)
	return nil
}

// serve passes a server's frames to the core, until its link ends.
func (r *resource) serve(c *session) {
	var err error
	for err == nil {
		var frame link.Channel
		if frame, c.room, err = link.ReadFrame(c.secure, c.room); err != nil {
			break
		}
		cost := 0
		err = r.do(func() (err error) {
			cost, err = r.take(c, frame, c.room)
			return err
		})
		r.site.throttle(cost)
	}
	_ = r.do(func() error { // A resource that is closed has ended its links.
		if r.voter != nil {
			r.voter.lose(c, err)
		}
		return nil
	})
	c.awaitSender()
}

// take handles a frame, and returns what it has cost, in packets.
func (r *resource) take(c *session, frame link.Channel, body []byte) (cost int, err error) {
	if r.voter == nil || r.voter.sessionOf(c.id.Node) != c {
		return 1, nil // The link has been ended, and the server has yet to notice.
	}
	if frame != link.Message {
		return r.voter.receive(c, frame, body)
	}
	var desc link.Resource
	if err := jsonform.Unmarshal(body, &desc); err != nil {
		return messageCost, err
	}
	err = r.follow(c, &desc)
	if errors.Is(err, link.ErrFull) || errors.Is(err, link.ErrCannotStore) { // The volumes that the resource has keep their vote.
		r.log.Warn().Err(err).Msg("the witness cannot follow a change of the resource")
		return messageCost, nil
	}
	return messageCost, err
}
