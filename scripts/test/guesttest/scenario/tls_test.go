package scenario

import (
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

// A pair in use goes over to TLS. Small socket buffers make the kernel take sends in parts.
func TestWrite_TLS(t *testing.T) {
	c := newPair(t, resource{sizeMB: 16, net: "sndbuf-size 64k;", modules: []string{"tls", "gcm", "aesni-intel"}})
	ca := ktlstest.New(t)
	certify := func(h *host, name string) {
		text, err := os.ReadFile(ca.Node(name, ca))
		if err != nil {
			t.Fatal(err)
		}
		h.WriteFile("/etc/tlshd.conf", string(text))
	}
	certify(c.a, c.a.Name)
	certify(c.b, "carol")
	c.a.adm("primary", "r0")
	if out := c.a.admFails("net-options", "--tls=yes", "r0"); !strings.Contains(out.Stderr, "disconnect first") {
		t.Errorf("tls for a connection in clear: %s", out.Stderr)
	}
	c.r.net += " tls yes;"
	for _, h := range c.both() {
		h.WriteFile("/etc/urbd.conf", c.Expand(c.r.config()))
		h.adm("adjust", "r0")
	}
	c.a.logged(0, "valid for carol, not bob")
	c.a.Run("dd", "if=/dev/urandom", "of="+c.a.dev(0), "bs=1M", "seek=8", "count=1", "oflag=direct")
	// The right certificate comes by a keyring, and the wrong one stays in the file.
	c.b.Shell(`ring=$(keyctl newring ring @u); for key in certificate private_key; do
		grep -v ^- ` + filepath.Dir(ca.Node(c.b.Name, ca)) + `/$key | base64 -d | keyctl padd user $key $ring; done`)
	if out := c.b.admFails("net-options", "--tls-privkey=certificate", "--tls-certificate=certificate", "r0"); !strings.Contains(out.Stderr, "DER form") {
		t.Errorf("a certificate for a key: %s", out.Stderr)
	}
	keyed := c.r
	keyed.net += " tls-keyring ring; tls-certificate certificate; tls-privkey private_key;"
	c.configure(c.b, keyed)
	c.b.adm("adjust", "r0")
	if left := c.b.adm("-d", "adjust", "r0"); left != "" {
		t.Errorf("adjust does not know its keys again: %s", left)
	}
	c.inSync()

	since := len(c.a.daemon.Log())
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "2m", Extra: []string{"--bsrange=4k-128k"}})
	c.each(func(h *host) {
		if stat := h.Run("cat", "/proc/net/tls_stat"); len(regexp.MustCompile(`TlsCurr[RT]xSw\s+2\n`).FindAllString(stat, -1)) != 2 {
			t.Errorf("%s does not encrypt two streams both ways:\n%s", h.Name, stat)
		}
	})
	lab.Stays(t, 4*time.Second, "a connection that lives on pings", func() error {
		if log := c.a.daemon.Log()[since:]; strings.Contains(log, "connection state") {
			return errors.New(log)
		}
		return nil
	})
	c.sameData()
}

// An encrypted connection gets new keys under load without a change of state. Then a certificate
// expires: that is announced, and an upgrade that would end the replication is refused.
func TestWrite_TLSKeysAndExpiry(t *testing.T) {
	t.Setenv("URBD_TLS_KEY_MIB", "1")
	c := newCluster(t, resource{sizeMB: 16, net: "tls yes; sndbuf-size 64k;", modules: []string{"tls", "gcm", "aesni-intel"}})
	ca := ktlstest.New(t)
	certify := func(h *host, left time.Duration) {
		text, err := os.ReadFile(ca.Node(h.Name, ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(left) }))
		if err != nil {
			t.Fatal(err)
		}
		h.WriteFile("/etc/tlshd.conf", string(text))
	}
	const day = 24 * time.Hour
	certify(c.a, 100*day)
	certify(c.b, 10*day)
	c.up()
	c.a.logged(0, "which bob needs, expires at")
	c.a.adm("primary", "r0")

	since := len(c.a.daemon.Log())
	lab.Eventually(t, time.Minute, "three renewals", func() error {
		c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "3m", Extra: []string{"--bsrange=4k-128k"}})
		if log := c.a.daemon.Log()[since:]; strings.Count(log, "goes on with new keys") < 3 {
			return errors.New(log)
		}
		return nil
	})
	if log := c.a.daemon.Log()[since:]; strings.Contains(log, "connection state") {
		t.Errorf("a renewal has cost the connection:\n%s", log)
	}
	c.sameData()

	certify(c.b, -time.Minute)
	if out := c.b.Fails(program("urbd"), "upgrade"); !strings.Contains(out.Stderr, `r0:alice: this node's certificate: "CN=bob" expired`) {
		t.Errorf("upgrade: %s", out.Stderr)
	}
	if text := c.b.Run(program("urbdsetup"), "status", "--json"); !strings.Contains(text, `"Connected"`) || !strings.Contains(text, "expired at") {
		t.Errorf("after an upgrade that was refused:\n%s", text)
	}
	c.b.Run(program("urbd"), "upgrade", "--force")
	c.b.successor = true
	c.a.await("loss of the peer", lost)
	c.b.upgradeTo(program("urbd")) // a peer that is away is no reason
	certify(c.b, 100*day)
	c.inSync()
}
