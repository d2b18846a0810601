package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
)

// This file maps each cause of a lost connection to its remedy.

// A remedy is what an administrator can do about a cause. RESOURCE and PEER stand for names, and SELF for that of this node.
type remedy struct {
	do       string
	commands []string // Each begins with HERE or PEER, for the node to run it on.
}

var (
	adjustBoth   = []string{"HERE urbdadm adjust RESOURCE", "PEER urbdadm adjust RESOURCE"}
	connectAgain = []string{"HERE urbdadm connect RESOURCE:PEER"}
	askPeer      = []string{"PEER urbdadm health RESOURCE"}
	askDoctor    = []string{"HERE urbdadm doctor RESOURCE"}
	askBoth      = slices.Concat(askDoctor, askPeer)
	giveWay      = slices.Concat([]string{"HERE urbdadm secondary RESOURCE"}, adjustBoth)

	anyRemedy      = remedy{do: "Check that PEER is running.", commands: askPeer}
	sameNetSection = remedy{do: "Make the net section the same on both nodes.", commands: adjustBoth}
	largerPeerDisk = remedy{do: "Give PEER a disk as large as the volume.", commands: adjustBoth}
)

// AdviceOnDamagedPackets is the next step when a packet has failed its check.
const AdviceOnDamagedPackets = "Check the cables, switches and interfaces on the way, and the memory of both nodes."

// withoutInterface is the remedy for a path that cannot work, whatever error the kernel gives for it.
var withoutInterface = remedy{do: "A link-local IPv6 address needs %INTERFACE behind it, as in [fe80::1%eth1]:7789. Add that on both nodes.", commands: adjustBoth}

// remedies has the causes for which more is known than anyRemedy.
var remedies = map[state.Cause]remedy{
	state.CauseSplitBrain:          {"Choose whose changes are given up, and run on that node: urbdadm split-brain RESOURCE --keep NODE, where NODE is the other one. By hand, that is disconnect, secondary and connect --discard-my-data there, and connect on the other node", nil},
	state.CauseUnrelatedData:       {"The two disks never were one volume. Check on both nodes which disk is in use.", []string{"HERE urbdadm sh-ll-dev RESOURCE", "PEER urbdadm sh-ll-dev RESOURCE"}},
	state.CausePeerLacksData:       {"The data in use here are newer than those of PEER. Attach the disk that has them. Only if it is lost for good, give them up with 'urbdadm secondary RESOURCE' here, and connect.", nil},
	state.CauseTwoPrimaries:        {"Both nodes were Primary, and one has to give way. This command on each of them says which.", []string{"HERE urbdadm health RESOURCE", "PEER urbdadm health RESOURCE"}},
	state.CausePrimaryIsTarget:     {"PEER has newer data, so this node has to give way.", giveWay},
	state.CauseBothDiscard:         {"Only one of the two nodes may give up its data. Connect the other one without --discard-my-data.", nil},
	state.CauseDialects:            {"The two nodes have no protocol version in common. Upgrade the older one.", adjustBoth},
	state.CauseProtocolDiffers:     sameNetSection,
	state.CauseAfterSB0PriDiffers:  sameNetSection,
	state.CauseAfterSB1PriDiffers:  sameNetSection,
	state.CauseAfterSB2PriDiffers:  sameNetSection,
	state.CauseTwoPrimariesDiffers: sameNetSection,
	state.CauseIntegrityAlgDiffers: sameNetSection,
	state.CauseVerifyAlgDiffers:    sameNetSection,
	state.CauseCsumsAlgDiffers:     sameNetSection,
	state.CausePeerUnencrypted:     {"PEER needs urbd, and no 'tls no'. If it is to stay as it is, write 'require-encryption no' on this node.", adjustBoth},
	state.CauseTLSHandshake:        {"Both nodes need 'tls yes', and in tlshd.conf a certificate with their host name that the other trusts.", []string{"HERE urbdadm doctor RESOURCE", "PEER urbdadm doctor RESOURCE"}},
	state.CauseAuthentication:      {"Make shared-secret and cram-hmac-alg the same on both nodes.", adjustBoth},
	state.CauseWrongPeerKey:        {"Another machine may have the address of PEER. Go on only if you have made sure that it is PEER: this node's file of keys is damaged, or you have replaced PEER, emptied its /var/lib/urbd, or given it kernel DRBD or 'tls no'.", []string{"HERE urbdadm accept-peer RESOURCE:PEER"}},
	state.CauseUnknownToPeer:       {"If this machine has been retired, leave it so. If it is new or has lost /var/lib/urbd, or if a peer's file of keys is damaged, run 'urbdadm accept-peer RESOURCE:SELF' on PEER.", askPeer},
	state.CauseWitnessRefuses:      {"If this server has been removed or replaced, run 'urbdadm destroy RESOURCE' here, which then cleans only this node. Otherwise read the log of the witness. If it has lost its folder or the token, get a new token there with 'urbd witness token SITE', and run here: urbdadm apply RESOURCE --witness HOST:PORT --token TOKEN", nil},
	state.CauseWitnessSilent:       {"Check that the witness runs, and that 'urbd witness list' there names the address and port of this node. 'urbd witness call SITE HOST:PORT ...' sets them.", nil},
	state.CauseRemoved:             {"PEER has gone on without this node.", []string{"HERE urbdadm health RESOURCE"}},
	state.CauseOwnDiskTooSmall:     {"Grow the disk on this node, or replace it by a larger one.", adjustBoth},
	state.CausePeerDiskTooSmall:    largerPeerDisk,
	state.CausePeerDeviceSmaller:   largerPeerDisk,
	state.CauseBlockSize:           {"The disk of PEER has larger sectors than the volume announces. If what is on the volume works with such sectors, write 'disk { block-size 4096; }' into the resource on all nodes, and take the volume out of use here for the following commands. Otherwise give PEER a disk with smaller sectors.", []string{"HERE urbdadm down RESOURCE", "HERE urbdadm up RESOURCE", "PEER urbdadm adjust RESOURCE"}},
	state.CauseDamagedPacket:       {AdviceOnDamagedPackets, []string{"HERE ip -s link"}},
	state.CauseNobodyListens:       {"Nobody listens there: the resource is down or StandAlone on PEER, or the port differs.", askPeer},
	state.CauseNoRouteToHost:       {"Check that PEER is running, and check the network and the addresses.", askBoth},
	state.CauseNoRouteToNetwork:    {"Check the network and the addresses in the configuration.", askDoctor},
	state.CauseNoAnswer:            {"Nothing answers there: PEER may be off, or a firewall may be in between.", askBoth},
	state.CausePortInUse:           {"Another program has the port.", []string{"HERE ss -ltnp"}},
	state.CauseAddressNotHere:      {"This host does not have the address that the configuration gives it. If a gateway translates that address, it belongs behind 'via outside-address'.", []string{"HERE ip address", "HERE urbdadm sh-ip RESOURCE"}},
}

func remedyFor(c *control.Connection) (r remedy, found bool) {
	if c.Net.Witness != "" {
		return witnessRemedy(c), c.Facts.Cause.IsFault()
	}
	lacksInterface := func(p control.PathState) bool {
		ip := p.MyAddr.Addr()
		return ip.Is6() && ip.IsLinkLocalUnicast() && ip.Zone() == ""
	}
	if c.Facts.Cause.IsFault() && slices.ContainsFunc(c.Paths, lacksInterface) {
		return withoutInterface, true
	}
	if r, found = remedies[c.Facts.Cause]; found {
		return r, true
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
			commands = append(commands, c)
			if !strings.Contains(pattern, "PEER") {
				break
			}
		}
	}
	names := prose.List(peers, "and")
	text = r.do
	if len(peers) > 1 {
		text = strings.ReplaceAll(text, "PEER is", "PEER are")
	}
	return strings.NewReplacer("RESOURCE", resource, "PEER", names, "SELF", node).Replace(text), commands
}

// NextStepFor says what to do about the cause for which a connection is down, or "" if that is not known.
func NextStepFor(resource string, c *control.Connection) string {
	r, found := remedyFor(c)
	if !found {
		return ""
	}
	r.do = strings.ReplaceAll(r.do, "SELF", "NODE") // The name of this node is not known here.
	return adviceText(r.fill(resource, thisNode, []string{cmp.Or(c.Net.Name, "the peer")}))
}
