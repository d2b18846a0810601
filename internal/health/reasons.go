package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
)

// This file knows the reasons for which a connection is down, and what to do about each.

// SplitBrainReason is a part of the reason of every connection that a split brain has ended.
const SplitBrainReason = "Split-Brain"

// TwoPrimariesReason is a part of the reason of a connection that was refused because the peer was
// Primary while this node was in use, too.
const TwoPrimariesReason = "Multiple primaries"

// disconnectReason is the reason of a connection that an administrator has ended on this node.
const disconnectReason = "disconnect"

// A remedy is what an administrator can do about the reasons that have some words. RESOURCE and PEER stand for names.
type remedy struct {
	has      string
	do       string
	commands []string // Each begins with HERE or PEER, for the node to run it on.
}

var (
	adjustBoth = []string{"HERE urbdadm adjust RESOURCE", "PEER urbdadm adjust RESOURCE"}
	askPeer    = []string{"PEER urbdadm health RESOURCE"}
	askDoctor  = []string{"HERE urbdadm doctor RESOURCE"}
	askBoth    = slices.Concat(askDoctor, askPeer)
	giveWay    = slices.Concat([]string{"HERE urbdadm secondary RESOURCE"}, adjustBoth)

	anyRemedy = remedy{do: "Check that PEER is running.", commands: askPeer}
)

// remedies are tried in their order.
var remedies = []remedy{
	{SplitBrainReason, "Choose whose changes are given up, and run on that node: urbdadm split-brain RESOURCE --keep NODE, where NODE is the other one. By hand, that is disconnect, secondary and connect --discard-my-data there, and connect on the other node", nil},
	{"Unrelated data", "The two disks never were one volume. Check on both nodes which disk is in use.", []string{"HERE urbdadm sh-ll-dev RESOURCE", "PEER urbdadm sh-ll-dev RESOURCE"}},
	{"Can only connect to data with current UUID", "The data in use here are newer than those of PEER. Attach the disk that has them. Only if it is lost for good, give them up with 'urbdadm secondary RESOURCE' here, and connect.", nil},
	{TwoPrimariesReason, "Both nodes were Primary, and one has to give way. This command on each of them says which.", []string{"HERE urbdadm health RESOURCE", "PEER urbdadm health RESOURCE"}},
	{"I shall become SyncTarget, but I am primary", "PEER has newer data, so this node has to give way.", giveWay},
	{"incompatible discard-my-data", "Only one of the two nodes may give up its data. Connect the other one without --discard-my-data.", nil},
	{"incompatible DRBD dialects", "The two nodes have no protocol version in common. Upgrade the older one.", adjustBoth},
	{"incompatible ", "Make the net section the same on both nodes.", adjustBoth},
	{"Different ", "Make the net section the same on both nodes.", adjustBoth},
	{"does not encrypt", "PEER needs urbd 0.5 or later, and no 'tls no'. If it is to stay as it is, write 'require-encryption no' on this node.", adjustBoth},
	{"TLS handshake", "Both nodes need 'tls yes', and in tlshd.conf a certificate with their host name that the other trusts.", []string{"HERE urbdadm doctor RESOURCE", "PEER urbdadm doctor RESOURCE"}},
	{"uthentication", "Make shared-secret and cram-hmac-alg the same on both nodes.", adjustBoth},
	{ownDiskTooSmall, "Grow the disk on this node, or replace it by a larger one.", adjustBoth},
	{tooSmallReason, "Give PEER a disk as large as the volume.", adjustBoth},
	{"is smaller", "Give PEER a disk as large as the volume.", adjustBoth},
	{"connection refused", "Nobody listens there: the resource is down or StandAlone on PEER, or the port differs.", askPeer},
	{"no route to host", "Check that PEER is running, and check the network and the addresses.", askBoth},
	{"network is unreachable", "Check the network and the addresses in the configuration.", askDoctor},
	{"i/o timeout", "Nothing answers there: PEER may be off, or a firewall may be in between.", askBoth},
	{"address already in use", "Another program has the port.", []string{"HERE ss -ltnp"}},
	{"cannot assign requested address", "This host does not have the address that the configuration gives it.", []string{"HERE ip address", "HERE urbdadm sh-ip RESOURCE"}},
}

func remedyFor(reason string) (r remedy, found bool) {
	if i := slices.IndexFunc(remedies, func(r remedy) bool { return strings.Contains(reason, r.has) }); i >= 0 {
		return remedies[i], true
	}
	return anyRemedy, false
}

// fill puts the names in. A command with PEER in it is repeated for each of them.
func (r remedy) fill(resource, node string, peers []string) (text string, commands []Command) {
	for _, pattern := range r.commands {
		where, command, _ := strings.Cut(pattern, " ")
		for _, name := range peers {
			c := Command{node, strings.Fields(command)}
			for i, word := range c.Args {
				c.Args[i] = strings.NewReplacer("RESOURCE", resource, "PEER", name).Replace(word)
			}
			if where == "PEER" {
				c.Node = name
			}
			if commands = append(commands, c); !strings.Contains(pattern, "PEER") {
				break
			}
		}
	}
	names := list(peers, "and")
	text = r.do
	if len(peers) > 1 {
		text = strings.ReplaceAll(text, "PEER is", "PEER are")
	}
	return strings.NewReplacer("RESOURCE", resource, "PEER", names).Replace(text), commands
}

// NextStepFor says what to do about the reason why a connection is down, or "" if that is not known.
func NextStepFor(reason, resource string, c *control.Connection) string {
	r, found := remedyFor(reason)
	if !found {
		return ""
	}
	return adviceText(r.fill(resource, thisNode, []string{cmp.Or(c.Net.Name, "the peer")}))
}
