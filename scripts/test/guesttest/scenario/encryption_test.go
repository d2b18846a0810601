package scenario

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// With no option and no certificate the kernel encrypts, where it can. The connection gets new keys under load.
func TestWrite_Encrypted(t *testing.T) {
	t.Setenv("URBD_TLS_KEY_MIB", "1")
	c := newPair(t, resource{sizeMB: 16, modules: []string{"tls", "gcm", "aesni-intel"}})
	c.each(func(h *host) {
		if stat := h.Run("cat", "/proc/net/tls_stat"); len(regexp.MustCompile(`TlsCurr[RT]xSw\s+[1-9]`).FindAllString(stat, -1)) != 2 {
			t.Errorf("the kernel of %s does not encrypt both ways:\n%s", h.Name, stat)
		}
	})
	c.a.adm("primary", "r0")
	since := len(c.a.daemon.Log())
	lab.Eventually(t, time.Minute, "two renewals", func() error {
		c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "3m", Extra: []string{"--bsrange=4k-128k"}})
		if log := c.a.daemon.Log()[since:]; strings.Count(log, "goes on with new keys") < 2 {
			return errors.New(log)
		}
		return nil
	})
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "8m", Block: "1m", Depth: 8}) // These are encrypted beside the thread.
	if log := c.a.daemon.Log()[since:]; strings.Contains(log, "connection state") {
		t.Errorf("a renewal has cost the connection:\n%s", log)
	}
	c.sameData()
}
