package health

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file judges who can read a connection, and who can take the place of a peer.

func (j *judge) secrets() {
	var public, unchecked, inClear []string
	for i := range j.r.Connections {
		switch c := &j.r.Connections[i]; {
		case c.Facts.SecretIsPublic:
			public = append(public, c.Net.Name)
		case c.Facts.SecretIsUnchecked:
			unchecked = append(unchecked, c.Net.Name)
		}
		if c := &j.r.Connections[i]; isInClearUnasked(c) {
			inClear = append(inClear, c.Net.Name)
		}
	}
	j.weakSecret(public, "is that of urbd's old example, which everybody can read",
		"Give the resource a secret of its own, such as 'openssl rand -hex 24' prints, in the section 'net' on all nodes.")
	j.weakSecret(unchecked, "is not checked if the peer does not encrypt, because cram-hmac-alg is not set",
		"See that all nodes have the same secret, and add 'cram-hmac-alg sha256;' to the section 'net' on all of them.")
	if len(inClear) > 0 {
		j.note("The data cross the network to %s in clear text. Encryption needs urbd 0.5 or later on both nodes, and no 'tls no' on either.", prose.List(inClear, "and"))
	}
}

func isInClearUnasked(c *control.Connection) bool {
	return c.Info.State == genl.Connected && c.Net.TLSIsUnset() && !c.Stats.Encrypted
}

func (j *judge) weakSecret(peers []string, flaw, remedy string) {
	if len(peers) == 0 {
		return
	}
	f := Finding{Kind: WeakSecret, Level: Critical, Peer: peers[0], Reason: "The shared-secret for " + prose.List(peers, "and") + " " + flaw + ".",
		Doing: "The daemon connects all the same.", Risk: "Whoever can use a peer's address can read and overwrite the volume.",
		Next: remedy + " Then run on each node: urbdadm adjust " + j.r.Name, Commands: []Command{}} // No command edits the files.
	if len(peers) > 1 {
		f.Peers = peers
	}
	j.add(f)
}
