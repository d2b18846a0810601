package ktls

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

const day = 24 * time.Hour

func lasts(d time.Duration) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotAfter = time.Now().Add(d) }
}

func revoked(c *x509.Certificate) { c.SerialNumber = ktlstest.Revoked }

// meeting is that of two nodes by their configuration files.
func meeting(ours, theirs string) *HandshakeInfo {
	return must(Load(Keys{}, ours)).InfoOf(must(Load(Keys{}, theirs)).server.chain, nil)
}

// Each case is what two nodes had when they connected, and what this node has two days later.
func TestPredict(t *testing.T) {
	ca, other, brief := ktlstest.New(t), ktlstest.New(t), ktlstest.New(t, lasts(day))
	alpha, beta := ca.Node("alpha", ca), ca.Node("beta", ca)
	crossed := other.Node("alpha", ca)
	future := func(c *x509.Certificate) { c.NotBefore = time.Now().Add(3 * day) }
	const own, peers = "this node's certificate", "the certificate that beta showed"
	for name, c := range map[string]struct{ ours, theirs, oursNow, whose, why string }{
		"nothing has changed":      {alpha, beta, alpha, "", ""},
		"ours was renewed in time": {ca.Node("alpha", ca, lasts(day)), beta, alpha, "", ""},
		"each trusts the other's":  {crossed, beta, crossed, "", ""},
		"ours has expired":         {alpha, beta, ca.Node("alpha", ca, lasts(day)), own, "expired"},
		"ours is not valid yet":    {alpha, beta, ca.Node("alpha", ca, future), own, "not valid before"},
		"ours is revoked":          {alpha, beta, ca.Node("alpha", ca, revoked), own, "revoked"},
		"ours is another node's":   {alpha, beta, ca.Node("gamma", ca), own, "not alpha"},
		"ours is a stranger's":     {alpha, beta, other.Node("alpha", ca), own, "unknown authority"},
		"the authority expired":    {brief.Node("alpha", brief), brief.Node("beta", brief), brief.Node("alpha", brief), own, `"CN=authority" expired`},
		"the peer's has expired":   {alpha, ca.Node("beta", ca, lasts(day)), alpha, peers, "expired"},
		"the peer's authority":     {ca.Node("alpha", brief), brief.Node("beta", ca), ca.Node("alpha", brief), peers, "expired"},
		"we trust another one now": {alpha, beta, other.Node("alpha", other), peers, "unknown authority"},
	} {
		err := must(Load(Keys{}, c.oursNow)).Predict(meeting(c.ours, c.theirs), "beta", time.Now().Add(2*day))
		if (err == nil) != (c.why == "") || err != nil && !(strings.HasPrefix(err.Error(), c.whose) && strings.Contains(err.Error(), c.why)) {
			t.Errorf("%s: %v, want %q, %q", name, err, c.whose, c.why)
		}
	}
}

func TestPredictRevokedPeer(t *testing.T) {
	ca := ktlstest.New(t)
	alpha := ca.Node("alpha", ca)
	before := must(Load(Keys{}, alpha))
	before.client.revoked, before.server.revoked = nil, nil
	last := before.InfoOf(nil, must(Load(Keys{}, ca.Node("beta", ca, revoked))).client.chain)
	if err := must(Load(Keys{}, alpha)).Predict(last, "beta", time.Now()); err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Error(err)
	}
}

func TestExpiry(t *testing.T) {
	ca, brief := ktlstest.New(t), ktlstest.New(t, lasts(day))
	for _, c := range []struct {
		ours, theirs, subject string
		peers                 bool
	}{
		{ca.Node("alpha", ca, lasts(day)), ca.Node("beta", ca), "CN=alpha", false},
		{ca.Node("alpha", ca), ca.Node("beta", ca, lasts(day)), "CN=beta", true},
		{brief.Node("alpha", brief), brief.Node("beta", brief), "CN=authority", false},
		{ca.Node("alpha", brief), brief.Node("beta", ca), "CN=authority", true},
	} {
		got := must(Load(Keys{}, c.ours)).Expiry(meeting(c.ours, c.theirs))
		if left := time.Until(got.At); got.Subject != c.subject || got.Peers != c.peers || left > day || left < day-time.Hour {
			t.Errorf("%+v, want %s in a day, the peer's: %v", got, c.subject, c.peers)
		}
	}
}
