package scenario

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/ktls/ktlstest"
	"github.com/urbd/urbd/scripts/guesttest/lab"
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
