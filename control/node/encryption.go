package node

import (
	"math"
	"slices"
	"unicode/utf8"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/internal/option"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/tcp"
)

// A connection whose options leave tls out is encrypted without certificates, if the peer can do that too.

// encryption returns how a plan's connection is encrypted without certificates, or nil if it is not.
func (p *dialPlan) encryption() *tcp.Encryption {
	if !p.net.TLSIsUnset() {
		return nil
	}
	return &tcp.Encryption{Demanded: p.net.RequireEncryption}
}

// mayRoam reports whether the peer of c may connect from any address. That is allowed if one of the two nodes has no
// disk, because such a node is often at another site. It is not allowed with a secret that was copied from the manual.
// r.mu is held.
func (r *resource) mayRoam(c *connection) bool {
	hasTwoDisks := func(v *volume) bool {
		conf, isSet := c.peerDeviceConfs[v.number]
		return !v.conf.IntentionalDiskless && (!isSet || conf.Bitmap)
	}
	return len(r.volumes) > 0 && !slices.ContainsFunc(r.volumes, hasTwoDisks) && (c.net.TLS || !option.IsExampleSecret(c.net.SharedSecret))
}

// checkDemand refuses to set require-encryption on a connection that is up and not encrypted.
func (r *resource) checkDemand(c *connection, o *control.NetConf) control.Result {
	if !o.RequireEncryption || r.standsAlone(uint8(c.peer)) {
		return control.OK()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.dialings[c.peer]
	if d.succeeded() && !d.isEncrypted {
		return control.Fail(genl.ErrInvalidRequest, "'require-encryption yes' does not fit the connection to %s, which is up in clear. "+
			"That node needs this release of urbd, and no 'tls no'. To do without it until then, disconnect first", c.net.Name)
	}
	if d != nil && !d.succeeded() { // An attempt that is under way must not produce an unencrypted connection after this check.
		c.net.RequireEncryption, c.net.TLSNoSet = true, false
		r.redial()
	}
	return control.OK()
}

// addSecretFacts adds how well each peer is authenticated, so that health can say who could impersonate it.
func (r *resource) addSecretFacts(out *control.Resource, s *replication.Status) {
	out.Facts.KnownPeers = r.knownPeers.NodeIDs()
	for i := range out.Connections {
		c := &out.Connections[i]
		if c.Net.Witness != "" {
			continue
		}
		f, secret := &c.Facts, c.Net.SharedSecret
		isRemembered := r.remembers(c.PeerNodeID, &c.Net)
		f.SecretIsUnchecked = hasUncheckedSecret(&c.Net) && r.knownPeers.WaivesSecret() && !isRemembered
		f.SecretIsPublic, f.SecretIsGuessable = option.IsExampleSecret(secret), secret != "" && isGuessable(secret)
		f.AcceptsAnyPeer = secret == "" && !c.Net.TLS && !isRemembered
		f.IsAccepted = r.knownPeers.IsAccepted(c.PeerNodeID)
		f.IsKernel = slices.ContainsFunc(s.Conns, func(k replication.ConnStatus) bool {
			return uint32(k.Peer) == c.PeerNodeID && k.State == state.Connected && k.Release < release.Oldest
		})
	}
}

// isGuessable reports whether a secret is short enough, or has few enough different characters, for a brute-force
// search.
func isGuessable(secret string) bool {
	const enoughBits = 56
	characters := slices.Compact(slices.Sorted(slices.Values([]rune(secret))))
	return float64(utf8.RuneCountInString(secret))*math.Log2(float64(len(characters))) < enoughBits
}

// hasUncheckedSecret reports whether the options have a shared-secret that a peer could bypass by connecting without
// encryption.
func hasUncheckedSecret(o *control.NetConf) bool {
	return o.SharedSecret != "" && o.Witness == "" && o.CRAMHMACAlg == "" && !(o.TLSIsUnset() && o.RequireEncryption)
}
