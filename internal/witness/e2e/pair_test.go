package e2e

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/scripts/test/native"
)

// A witness follows a resource that changes, keeps its vote through a crash, dials the servers if it must, and ends with its token.
func TestLifeOfAPair(t *testing.T) {
	p := newPair(t, native.Options{Spare: 1, Net: `verify-alg sha256; after-sb-0pri discard-zero-changes; data-integrity-alg crc32c;`})
	p.Up()
	p.awaitPromise(1)
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.witness.Pid())); err != nil || !bytes.Contains(status, fmt.Appendf(nil, "Uid:\t%d", nobody)) {
		t.Errorf("the witness runs as root: %v\n%s", err, status)
	}

	if o, err := p.alpha.Exec(time.Minute, "", "urbdadm", "adjust", r0); err != nil || o.Stderr != "" {
		t.Errorf("adjust: %v: %s", err, o.Stderr)
	}
	for option, want := range map[string]string{"--shared-secret=of the pair": "has to be the key", "--witness=": "disconnect first",
		"--shared-secret=" + p.keys[1].String(): "the key of node-id 1", "--witness=far:0": "no address of a witness"} {
		if o := p.alpha.Fails("urbdsetup", "net-options", r0, "31", option); !strings.Contains(o.Stderr, want) {
			t.Errorf("%s: %s", option, o.Stderr)
		}
	}

	t.Log("a second volume, over the same links")
	p.Configure(p.withWitness(p.far.Addr, 2))
	p.Each(func(n *native.Node) {
		n.Run("urbdadm", "create-md", "--force", "--no-checksums", r0+"/1")
		n.Run("urbdadm", "adjust", r0)
	})
	p.alpha.Await("the new volume", func(s *native.Status) bool { return len(s.Disks) == 2 && s.Met() })
	p.alpha.Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/1")
	p.awaitPromise(2)
	promote(t, p.alpha)
	p.onBlock(0, 1, native.Write, blockOf("answered"))

	t.Log("the witness crashes, and then the Primary")
	p.witness.Kill()
	p.Each(func(n *native.Node) {
		n.Await("the loss of the witness", func(s *native.Status) bool { return !s.Connected() })
	})
	p.startWitness()
	p.awaitPromise(2)
	p.alpha.Kill()
	promote(t, p.beta)
	got := make([]byte, 4096)
	if p.onBlock(1, 1, native.Read, got); !bytes.Equal(got, blockOf("answered")) {
		t.Fatalf("beta reads %q", got[:16])
	}
	p.beta.Run("urbdadm", "secondary", r0)
	p.alpha.Boot()
	p.alpha.Run("urbdadm", "secondary", "--force", r0) // Its daemon comes back as the Primary that it was.
	p.awaitPromise(2)

	t.Log("the second volume goes, with its vote")
	p.Adjust(p.withWitness(p.far.Addr, 1))
	p.awaitPromise(1)

	t.Log("another site, whose servers cannot dial")
	token, err := link.ParseToken(p.command("token", "shop"))
	if err != nil {
		t.Fatal(err)
	}
	p.keys = token.NewKeys(0, 1)
	p.command("revoke", "default")
	awaitReason(t, p.alpha, "does not know the token")
	p.Configure(p.withWitness(link.Calls, 1))
	p.Each(func(n *native.Node) { n.Run("urbdadm", "adjust", r0) })
	awaitReason(t, p.alpha, "the witness has not called")
	p.command("call", "shop", p.alpha.Addr+":7789", p.beta.Addr+":7789")
	p.awaitPromise(1)
	if list := p.command("list"); !regexp.MustCompile(`shop +r0 +\w{16} +2 +1\n`).MatchString(list) || strings.Contains(list, "default") {
		t.Errorf("list:\n%s", list)
	}
	if log := p.witness.Log(); strings.Contains(log, "crashed") || strings.Count(log, "\ntoken: ") > 0 {
		t.Errorf("the witness has crashed, or has printed a second token:\n%s", log)
	}
}
