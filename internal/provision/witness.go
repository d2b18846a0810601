package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication/md"
)

// This file has what init, apply and destroy share about a witness. A witness has no file and no agent. The servers tell it of
// the resource when they connect, so all steps are theirs.

// WantedWitness is what the option --witness asks for.
type WantedWitness struct {
	Address string // It is empty if the resource shall have no witness.
	Token   link.Token
	Force   bool // A witness is replaced although the servers are not connected with each other.
}

const (
	witnessName = "witness"
	// witnessID is above the node-id of every server. The servers give a witness no term, and without a Primary it is the
	// connected node with the lowest node-id that needs one.
	witnessID = md.MaxNodes - 1

	witnessPatience = 20 * time.Second // A check waits so long for a witness.
	farewellLimit   = 3 * time.Second  // A former witness may be gone.
)

// errNoPair refuses a witness for other nodes than two servers.
var errNoPair = errors.New("a witness is the third vote of exactly two nodes, which both have a disk. Name two such nodes, or do without the witness")

// voters counts the nodes and the witness.
func (s *Spec) voters() int {
	if s.Witness != nil && s.Witness.Address != "" {
		return len(s.Nodes) + 1
	}
	return len(s.Nodes)
}

// check asks the witness whether it would take the resource. That changes nothing.
func (w *WantedWitness) check() error {
	if w == nil || w.Address == "" || w.Address == link.Calls {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), witnessPatience)
	defer cancel()
	if err := link.Check(ctx, w.Address, w.Token); err != nil {
		return fmt.Errorf("the witness at %s cannot be used: %w", w.Address, err)
	}
	return nil
}

// keyAmong returns one of some keys that the token has made, or else a new one. So a repeated command keeps the keys, and with
// them the witness's vote. Another token makes a new voter.
func (w *WantedWitness) keyAmong(keys []string) link.Key {
	for _, text := range keys {
		if key, err := link.ParseKey(text); err == nil && key.IsOf(w.Token) {
			return key
		}
	}
	return w.Token.NewKeys(0)[0]
}

// witnessFor returns the witness of some servers, whose keys are siblings of key. like is the present witness, or nil.
func (w *WantedWitness) witnessFor(servers []confedit.Host, key link.Key, like *confedit.Witness) *confedit.Witness {
	next := &confedit.Witness{Name: witnessName, ID: witnessID, Address: w.Address, Keys: map[string]string{}}
	if like != nil {
		next.Name, next.ID, next.Options = like.Name, like.ID, like.Options
	}
	for slices.ContainsFunc(servers, func(h confedit.Host) bool { return sameName(h.Name, next.Name) }) {
		next.Name += "_"
	}
	for slices.ContainsFunc(servers, func(h confedit.Host) bool { return h.ID == next.ID }) {
		next.ID--
	}
	for _, h := range servers {
		next.Keys[h.Name] = key.Sibling(w.Token, uint8(h.ID)).String()
	}
	return next
}

// dismiss has a former witness forget the resource. It is no error if that fails, because the witness may be lost. w may be nil.
func dismiss(w *confedit.Witness, out io.Writer) {
	if w == nil || w.Address == link.Calls {
		return
	}
	for _, text := range w.Keys { // Any key will do.
		ctx, cancel := context.WithTimeout(context.Background(), farewellLimit)
		key, err := link.ParseKey(text)
		if err == nil {
			err = link.Remove(ctx, w.Address, key)
		}
		if cancel(); err != nil {
			fmt.Fprintf(out, "The former witness at %s was not told to forget its vote, which does no harm.\n", w.Address)
		}
		return
	}
}

// planWitness gives a new resource the witness of the command line.
func (p *plan) planWitness() {
	var keys []string
	var servers []confedit.Host
	for id, m := range p.members {
		servers = append(servers, confedit.Host{Name: m.Name, ID: id})
		for _, found := range secretLine().FindAllStringSubmatch(m.Existing, -1) {
			keys = append(keys, found[1])
		}
	}
	w := p.spec.Witness
	p.witness = w.witnessFor(servers, w.keyAmong(keys), nil)
}
