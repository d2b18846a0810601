package node

import (
	"bytes"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/internal/certs"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

// The warning begins 30 days before a certificate expires, and is logged only once. The certificate does
// not hold up an upgrade if the peer is away.
func TestCertificateWarning(t *testing.T) {
	ca := ktlstest.New(t)
	lasting := func(days time.Duration) string {
		return ca.Node("alpha", ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(days*24*time.Hour + time.Minute) })
	}
	for file, want := range map[string]string{
		lasting(31):   "",
		lasting(29):   `"CN=alpha", which this node needs, expires at`,
		lasting(-1):   `"CN=alpha", which this node needs, expired at`,
		"/not/a/file": "there is no /not/a/file",
	} {
		var log bytes.Buffer
		n := &Node{certificates: certs.Cache{Files: []string{file}}}
		r := &resource{n: n, log: zerolog.New(&log), conns: []*connection{{peer: 1, net: control.NetConf{TLS: true, Name: "beta"}}}}
		n.resources = map[string]*resource{"r": r}
		r.reviewCertificates()
		r.reviewCertificates()
		got := r.connSnapshot(r.conns[0], &replication.Status{}).Stats
		if (got.TLSWarning == "") != (want == "") || !strings.Contains(got.TLSWarning, want) || (got.CertificateExpires == 0) != (file == "/not/a/file") {
			t.Errorf("%+v, want the warning %q", got, want)
		}
		if lines := strings.Count(log.String(), "\n"); lines != min(len(want), 1) {
			t.Errorf("the warning %q is logged %d times:\n%s", want, lines, &log)
		}
		if err := n.Reconnectable(); err != nil {
			t.Errorf("the peer is away: %v", err)
		}
	}
}
