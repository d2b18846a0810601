package link

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/urbd/urbd/internal/release"
)

// This file has the messages, which are JSON. A reader passes over keys that it does not know.

// An Intent says why a caller has come.
type Intent string

// The values of Intent.
const (
	IntentLink   Intent = "link"   // The server wants the witness's vote. That registers a resource which is new.
	IntentCheck  Intent = "check"  // Could the site register another resource?
	IntentRemove Intent = "remove" // The witness is to forget the resource.
)

// Version is the level of DRBD's protocol that a link carries.
const Version = 124

// Greeting is what each end says of itself in its first message.
type Greeting struct {
	Release release.Level `json:"release,omitempty"`
}

// OwnGreeting is the greeting of this program.
var OwnGreeting = Greeting{Release: release.Current}

// Hello is a caller's first message.
type Hello struct {
	Intent Intent `json:"wish"`
	Greeting
	Resource *Resource `json:"resource,omitempty"`
	Bars     bool      `json:"bars,omitempty"` // With IntentRemove: no key of the resource is ever to get a link again.
}

// Status is what a witness sends on a link after its Welcome, and after each change.
type Status struct {
	Reaches     uint32 `json:"reaches"` // A bit for the node-id of each server that has a link.
	CannotStore bool   `json:"cannot_store,omitempty"`
}

// Welcome answers a Hello. It has no free text, because a server never displays text from the untrusted witness.
type Welcome struct {
	Refusal Refusal `json:"refusal,omitempty"`
	Greeting
}

// A Refusal is why a witness turns a caller away.
type Refusal string

// The refusals.
const (
	ErrUnknownToken Refusal = "token"
	ErrFull         Refusal = "full"
	ErrUnfit        Refusal = "unfit"
	ErrCannotStore  Refusal = "store"
	ErrNoMember     Refusal = "member"
)

func (r Refusal) Error() string {
	switch r {
	case ErrUnknownToken:
		return "the witness does not know the token: it was revoked, it is that of another witness, or the witness has lost its folder"
	case ErrFull:
		return "the site has as many volumes as the witness allows, which 'urbd witness --site-limit' sets"
	case ErrUnfit:
		return "the witness cannot serve the resource as it is configured, and its log says why"
	case ErrNoMember:
		return "the witness does not count this server among those of the resource: it has been removed or replaced, its key is an old one, or the other server has not told of it yet"
	case ErrCannotStore:
		return "the witness cannot write to its folder, and its log says why"
	}
	return "the witness has refused, and its log says why"
}

// Resource is what a server has configured, as far as a tie-breaker has to know it.
type Resource struct {
	Name    string         `json:"name"`
	Witness uint8          `json:"witness"` // The witness's node-id.
	Servers uint32         `json:"servers"` // A bit for each other node-id, the sender's included.
	Address netip.AddrPort `json:"address"` // Where the sender waits for calls.
	Volumes []Volume       `json:"volumes"`
	Options Options        `json:"options"`
	Net     Net            `json:"net"` // Of the sender's connection to the witness.
}

// Volume is one volume of a Resource. Its sets have a bit for each node-id.
type Volume struct {
	Number      uint16 `json:"number"`
	Clients     uint32 `json:"clients,omitempty"`       // The servers that are meant to have no disk.
	BreakNoTies uint32 `json:"break_no_ties,omitempty"` // Those of them that are no tie-breakers.
}

// Options are options of the resource, in the units of replication.ResOpts.
type Options struct {
	Quorum          int    `json:"quorum"`
	Redundancy      int    `json:"redundancy"`
	IsDefaultQuorum bool   `json:"is_default_quorum"`
	TwoPCTimeout    uint32 `json:"twopc_timeout"`
	TwoPCRetry      uint32 `json:"twopc_retry_timeout"`
}

// Net has the options that both ends of a connection must have alike, and its timeouts, in the units of
// replication.NetConf.
type Net struct {
	Protocol     uint32    `json:"protocol"`
	AfterSB      [3]uint32 `json:"after_sb"` // By the number of Primaries, as the sender has them.
	TwoPrimaries bool      `json:"two_primaries"`
	IntegrityAlg string    `json:"integrity_alg"`
	VerifyAlg    string    `json:"verify_alg"`
	CsumsAlg     string    `json:"csums_alg"`
	Timeout      uint32    `json:"timeout"`
	PingInt      uint32    `json:"ping_int"`
	PingTimeout  uint32    `json:"ping_timeout"`
	KoCount      uint32    `json:"ko_count"`
}

// MaxVolumes is how many volumes a resource with a witness can have. Their description has to fit into a frame.
const MaxVolumes = 128

const maxNodes = 32

// Check refuses what no server with that node-id can have configured.
func (r *Resource) Check(sender uint8) error {
	net, options := &r.Net, &r.Options
	isQuorum := func(n int) bool { return n >= -2 && n <= maxNodes }
	isAlg := func(name string) bool { return len(name) < 64 && !strings.Contains(name, "\x00") }
	switch {
	case r.Name == "" || len(r.Name) > 255 || len(r.Address.Addr().Zone()) > 16:
		return errors.New("its name or its address is too long, or it has no name")
	case r.Witness >= maxNodes || r.Servers&(1<<r.Witness) != 0 || r.Servers&(1<<sender) == 0:
		return fmt.Errorf("its node-ids do not fit: %d for the server, and %d for the witness", sender, r.Witness)
	case len(r.Volumes) > MaxVolumes:
		return fmt.Errorf("it has more than %d volumes", MaxVolumes)
	case !isQuorum(options.Quorum) || !isQuorum(options.Redundancy) || options.TwoPCTimeout > 6000 || options.TwoPCRetry > 6000,
		net.Protocol < 1 || net.Protocol > 3 || max(net.AfterSB[0], net.AfterSB[1], net.AfterSB[2]) > 15,
		min(net.Timeout, net.PingInt, net.PingTimeout) == 0 || max(net.Timeout, net.PingInt, net.PingTimeout, net.KoCount) > 6000,
		!isAlg(net.IntegrityAlg) || !isAlg(net.VerifyAlg) || !isAlg(net.CsumsAlg):
		return errors.New("one of its options is out of range")
	}
	for i, v := range r.Volumes {
		if v.Number == 0xffff || i > 0 && v.Number <= r.Volumes[i-1].Number {
			return fmt.Errorf("its volume %d is out of range or out of order", v.Number)
		}
	}
	return nil
}
