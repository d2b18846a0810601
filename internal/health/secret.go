package health

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file checks the authentication and encryption of the connections: a shared-secret that is weak or unchecked, a
// peer that is accepted without proof, traffic in clear, and peer keys that could not be stored.

func (j *checker) secrets() {
	var public, unchecked, guessable, kernels, accepted, unknown, inClear []string
	for i := range j.r.Connections {
		c := &j.r.Connections[i]
		switch f := &c.Facts; {
		case f.SecretIsPublic:
			public = append(public, c.Net.Name)
		case f.SecretIsUnchecked:
			unchecked = append(unchecked, c.Net.Name)
		case f.SecretIsGuessable:
			guessable = append(guessable, c.Net.Name)
		case f.AcceptsAnyPeer && f.IsKernel:
			kernels = append(kernels, c.Net.Name)
		case f.AcceptsAnyPeer && f.IsAccepted:
			accepted = append(accepted, c.Net.Name)
		case f.AcceptsAnyPeer && c.Info.State == genl.Connected:
			unknown = append(unknown, c.Net.Name)
		}
		if isInClearUnasked(c) {
			inClear = append(inClear, c.Net.Name)
		}
	}
	const newSecret = "Give the resource a secret of its own, such as 'openssl rand -hex 24' prints, in the section 'net' on all nodes."
	j.weakSecret(Critical, public, "is that of urbd's old example, which everybody can read", newSecret)
	j.weakSecret(Critical, unchecked, "is not checked if the peer does not encrypt, because cram-hmac-alg is not set",
		"See that all nodes have the same secret, and add 'cram-hmac-alg sha256;' to the section 'net' on all of them.")
	j.weakSecret(Warning, guessable, "is easy to guess, and whoever reaches the port can test guesses on a machine of their own", newSecret)
	j.weakSecret(Warning, kernels, "is not set, and kernel DRBD has no key by which it could be recognised",
		newSecret+" Add 'cram-hmac-alg sha256;' there too.")
	j.weakSecret(Warning, accepted, "is not set, and since accept-peer no key is remembered, so any machine with that address is accepted",
		"This ends when the peer connects and shows a key. If it does not do that soon, set a secret. "+newSecret)
	j.unstoredKeys()
	if len(unknown) > 0 {
		j.note("Any machine with the address of %s is accepted, because no shared-secret is set and no key is remembered. "+
			"A peer shows a key if it runs urbd and encrypts, and if its /var/lib/urbd outlasts a reboot.", prose.List(unknown, "or"))
	}
	if len(inClear) > 0 {
		j.note("The data cross the network to %s in clear text. Encryption needs urbd on both nodes, and no 'tls no' on either.", prose.List(inClear, "and"))
	}
}

func (j *checker) unstoredKeys() {
	facts := &j.r.Facts
	folderHasFinding := j.needsVotes() && (facts.VotesUnwritable != "" || facts.VotesVolatile != "")
	if facts.KeysUnstored == "" || folderHasFinding {
		return
	}
	j.add(Finding{Kind: DamagedFile, Level: Warning, Reason: sentence("The keys by which the nodes recognise each other are not stored: " + facts.KeysUnstored),
		Doing: "The daemon has the keys in memory, and keeps trying to write them back.",
		Risk:  "After a reboot the peers may refuse this node, or this node may take another machine for a peer.",
		Next:  "Before the next reboot, make " + facts.VoteFolder + " a writable folder on a local disk, with room to spare.", Commands: []Command{}})
}

func isInClearUnasked(c *control.Connection) bool {
	return c.Info.State == genl.Connected && c.Net.TLSIsUnset() && !c.Stats.Encrypted
}

func (j *checker) weakSecret(level Level, peers []string, flaw, remedy string) {
	if len(peers) == 0 {
		return
	}
	f := Finding{Kind: WeakSecret, Level: level, Peer: peers[0], Reason: "The shared-secret for " + prose.List(peers, "and") + " " + flaw + ".",
		Doing: "The daemon connects all the same.", Risk: "Whoever can use a peer's address can read and overwrite the volume.",
		Next: remedy + " Then run on each node: urbdadm adjust " + j.r.Name, Commands: []Command{}} // No command edits the files.
	if len(peers) > 1 {
		f.Peers = peers
	}
	j.add(f)
}
