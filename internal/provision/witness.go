package provision

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication/md"
)

// This file has what init, apply and destroy share about a witness, the small service that gives two servers a third
// vote. A witness has no configuration file and no agent. The servers tell it of the resource when they connect, so all
// steps run on the servers. The administrator gives the witness's token, and each server gets a key that is derived
// from it.

// WitnessSpec is what the option --witness asks for.
type WitnessSpec struct {
	Address string // It is empty if the resource shall have no witness.
	Token   link.Token
	Force   bool // A witness is replaced although the servers are not connected with each other.
}

const (
	witnessName = "witness"
	// witnessID is above the node-id of every server. The servers give a witness no term, and without a Primary it is the
	// connected node with the lowest node-id that needs one.
	witnessID = md.MaxNodes - 1

	witnessTimeout    = 20 * time.Second // A check waits so long for a witness.
	deregisterTimeout = 3 * time.Second  // A former witness may be gone.
)

// ErrNoPair refuses a witness for other nodes than two servers.
var ErrNoPair = errors.New("a witness is the third vote of exactly two nodes, which both have a disk. Name two such nodes, or do without the witness")

// Check asks the witness whether it would take the resource. That changes nothing.
func (w *WitnessSpec) Check() error {
	if w == nil || w.Address == "" || w.Address == link.Calls {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), witnessTimeout)
	defer cancel()
	if err := link.Check(ctx, w.Address, w.Token); err != nil {
		return fmt.Errorf("the witness at %s cannot be used: %w", w.Address, err)
	}
	return nil
}

// CheckWitnessIsSeparate refuses a witness at an address of one of the servers, which have these addresses by their
// names. A name that cannot be looked up is left to Check.
func CheckWitnessIsSeparate(witness string, servers map[string][]netip.Addr) error {
	host, _, err := net.SplitHostPort(witness)
	if err != nil {
		return nil // There is no witness, or one that calls.
	}
	ctx, cancel := context.WithTimeout(context.Background(), witnessTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for _, addr := range addresses {
		addr = addr.Unmap().WithZone("")
		for _, name := range slices.Sorted(maps.Keys(servers)) {
			if addr.IsLoopback() || addr.IsUnspecified() {
				name = "the server that dials it"
			} else if !slices.Contains(servers[name], addr) {
				continue
			}
			return fmt.Errorf("the witness at %s would be on %s, which has the address %v. That machine would have two of the three votes, "+
				"and the other server could never take over from it. Run 'urbd witness' on a third machine, and name that", witness, name, addr)
		}
	}
	return nil
}

// ReuseOrMakeKey returns one of some keys that the token has made, or else a new one for these servers. So a repeated command keeps
// the keys, and with them the witness's vote. Another token makes a new voter.
func (w *WitnessSpec) ReuseOrMakeKey(keys []string, servers []confedit.Host) link.Key {
	for _, text := range keys {
		if key, err := link.ParseKey(text); err == nil && key.IsOf(w.Token) {
			return key
		}
	}
	return w.Token.KeyFor(ServerListText(servers))
}

// ServerListText returns a text that changes when a server is replaced.
func ServerListText(servers []confedit.Host) string {
	var lines []string
	for _, h := range servers {
		lines = append(lines, fmt.Sprintf("%d %q", h.ID, strings.ToLower(h.Name)))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// WitnessFor returns the witness of some servers, whose keys are siblings of key. like is the present witness, or nil.
func (w *WitnessSpec) WitnessFor(servers []confedit.Host, key link.Key, like *confedit.Witness) *confedit.Witness {
	next := &confedit.Witness{Name: witnessName, ID: witnessID, Address: w.Address, Keys: map[string]string{}}
	if like != nil {
		next.Name, next.ID, next.Options = like.Name, like.ID, like.Options
	}
	for slices.ContainsFunc(servers, func(h confedit.Host) bool { return protocol.SameName(h.Name, next.Name) }) {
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

// DeregisterWitness has a former witness forget the resource. It is no error if that fails, because the witness may be lost. w may be nil.
// remove is link.Remove or link.Bar.
func DeregisterWitness(remove func(context.Context, string, link.Key) error, w *confedit.Witness, out io.Writer) {
	if w == nil || w.Address == link.Calls {
		return
	}
	var err error
	for _, text := range w.Keys { // The key of any server that the witness still counts will do.
		ctx, cancel := context.WithTimeout(context.Background(), deregisterTimeout)
		var key link.Key
		if key, err = link.ParseKey(text); err == nil {
			err = remove(ctx, w.Address, key)
		}
		cancel()
		if !errors.Is(err, link.ErrNoMember) {
			break
		}
	}
	if err != nil {
		fmt.Fprintf(out, "The witness at %s was not told to forget its former vote, which does no harm.\n", w.Address)
	}
}
