package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A witness follows a resource that changes, keeps its vote through a crash, dials the servers if it must, and ends with its token.
//
//urbd:short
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
	p.onBlock(1, 1, native.Read, got)
	if !bytes.Equal(got, blockOf("answered")) {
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

func awaitAdm(t *testing.T, n *native.Node, verb string, status int, words ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, verb+" on "+n.Name, func() error {
		text := strings.Join(strings.Fields(n.Shell("set +e; urbdadm "+verb+" 2>&1; echo status $?.")), " ")
		for _, w := range append(words, fmt.Sprintf("status %d.", status)) {
			if !strings.Contains(text, w) {
				return fmt.Errorf("%q is missing in: %s", w, text)
			}
		}
		return nil
	})
}

// Each of these troubles leaves one server connected to all, and would show only in a failover.
func TestVoteThatWouldBeOfNoUse(t *testing.T) {
	p := newPair(t, native.Options{LastingVotes: true})
	p.Up()
	p.awaitPromise(1)
	promote(t, p.alpha)

	t.Log("first the Secondary and then the Primary loses the witness")
	for i, n := range []*native.Node{p.beta, p.alpha} {
		other := p.Nodes[i]
		n.Run("urbdsetup", "disconnect", r0, "31", "--force")
		awaitAdm(t, other, "may-stop", 1, n.Name+" and witness do not reach each other")
		awaitAdm(t, other, "health", 1, "would lose quorum with this node", "Run on "+n.Name+": urbdadm health")
		n.Run("urbdadm", "adjust", r0)
		p.awaitPromise(1)
	}

	t.Log("the witness's folder fails")
	p.far.Run("chmod", "500", p.folder)
	for _, n := range p.Nodes {
		awaitAdm(t, n, "may-stop", 1, "witness could not store its vote")
		awaitAdm(t, n, "health", 1, "cannot be stored on witness", "Make the folder of the witness writable", "journalctl -u urbd-witness")
	}
	p.far.Run("chmod", "700", p.folder)
	p.awaitPromise(1)

	t.Log("the witness moves to alpha")
	p.witness.Kill()
	p.alpha.Start("witness", "urbd", "witness", "--state", p.folder)
	p.Adjust(p.withWitness(p.alpha.Addr, 1))
	for _, n := range p.Nodes {
		n.Shell("urbdsetup disconnect " + r0 + " 31 --force; urbdadm adjust " + r0)
	}
	for _, n := range p.Nodes {
		awaitAdm(t, n, "health", 1, "The witness runs on alpha")
	}
	awaitAdm(t, p.alpha, "may-stop", 1, "the witness runs on this node")
	awaitAdm(t, p.beta, "may-stop", 0)
}

// The keys stay as they are here, as after an apply that was interrupted, or after a change by hand.
func TestServerThatHasLeft(t *testing.T) {
	p := newPair(t, native.Options{})
	p.Up()
	p.awaitPromise(1)

	t.Log("beta is still a voter when alpha has removed it and has died")
	p.alpha.Run("urbdadm", "del-peer", r0+":beta")
	p.alpha.Kill()
	p.witness.Kill()
	p.startWitness()
	promote(t, p.beta)
	p.onBlock(1, 0, native.Write, blockOf("answered"))

	t.Log("beta forgets alpha")
	p.beta.Shell("urbdsetup disconnect r0 0 --force; urbdsetup del-peer r0 0; urbdsetup forget-peer r0 0 --keep-record")
	lab.Eventually(t, time.Minute, "one server", func() error {
		if list := p.command("list"); !regexp.MustCompile(`r0 +\w{16} +1 +1\n`).MatchString(list) {
			return errors.New(list)
		}
		return nil
	})
	p.beta.Kill()
	p.witness.Kill()
	p.startWitness()
	p.alpha.Boot()
	awaitReason(t, p.alpha, "it has been removed or replaced")
}
