package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0     = native.Resource
	nobody = 65534
)

// A pair is alpha and beta with a witness on far, which runs without root. The tests write its configuration.
type pair struct {
	*native.Cluster
	t                testing.TB
	alpha, beta, far *native.Node

	folder  string
	witness *lab.Proc
	starts  int
	keys    []link.Key
}

func newPair(t testing.TB, o native.Options) *pair {
	o.Down, o.DiskMB = true, 16
	o.Nodes, o.Diskless = []string{"alpha", "beta", "far"}, []string{"far", "witness"}
	p := &pair{Cluster: native.New(t, o), t: t}
	p.far, p.Nodes = p.Nodes[2], p.Nodes[:2]
	p.far.Kill() // It needs no daemon.
	p.alpha, p.beta = p.Nodes[0], p.Nodes[1]
	var err error
	if p.folder, err = os.MkdirTemp("/var/lib/urbd-cell", "witness"); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(p.folder, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	p.startWitness()
	printed := regexp.MustCompile(`(?m)^token: (.*)$`).FindStringSubmatch(p.witness.Log())
	if printed == nil {
		t.Fatalf("no token: %s", p.witness.Log())
	}
	token, err := link.ParseToken(printed[1])
	if err != nil {
		t.Fatal(err)
	}
	p.keys = token.NewKeys(0, 1)
	p.Configure(p.withWitness(p.far.Addr, 1))
	return p
}

func (p *pair) startWitness() {
	p.witness = p.far.Start("witness", "urbd", "witness", "--state", p.folder)
	p.starts++
	lab.Eventually(p.t, time.Minute, "the start of the witness", func() error {
		if log := p.witness.Log(); strings.Count(log, "the witness is ready") < p.starts { // All starts share the log.
			return errors.New(log)
		}
		return nil
	})
}

// command runs a command of the witness, and returns what it has printed.
func (p *pair) command(args ...string) string {
	p.t.Helper()
	text, err := exec.Command("urbd", append([]string{"witness", "--state", p.folder}, args...)...).CombinedOutput()
	if err != nil {
		p.t.Fatalf("%v: %v: %s", args, err, text)
	}
	return string(text)
}

// withWitness returns the change that gives the resource so many volumes, and the witness at an address.
func (p *pair) withWitness(address string, volumes int) func(*native.Options) {
	return func(o *native.Options) {
		o.Nodes, o.Volumes = o.Nodes[:2], volumes
		o.More = "options { quorum majority; on-no-quorum suspend-io; }\non witness { node-id 31; address 0.0.0.0:7789;\n"
		for v := range volumes {
			o.More += fmt.Sprintf("volume %d { device minor %d; disk none; }\n", v, native.Minor(2, v))
		}
		o.More += "}"
		o.Connections = "connection-mesh { hosts alpha beta; }\n"
		for i, n := range p.Nodes {
			o.Connections += fmt.Sprintf("connection { host %s; host witness; net { witness %q; shared-secret %q; } }\n", n.Name, address, p.keys[i])
		}
	}
}

// awaitPromise waits until both servers say that the other one could go on without them.
func (p *pair) awaitPromise(volumes int) {
	p.t.Helper()
	p.InSync()
	for _, n := range p.Nodes {
		lab.Eventually(p.t, time.Minute, n.Name+": three votes", func() error {
			if text, err := n.Try("urbdadm", "may-stop"); err != nil {
				return fmt.Errorf("%w: %s", err, text)
			}
			return nil
		})
	}
	lab.Eventually(p.t, time.Minute, "the witness's votes", func() error {
		if found, _ := filepath.Glob(p.folder + "/site-*/votes/*/31.?"); len(found) != volumes {
			return fmt.Errorf("it has %v", found)
		}
		return nil
	})
}

func promote(t testing.TB, n *native.Node) {
	t.Helper()
	lab.Eventually(t, time.Minute, "promotion of "+n.Name, func() error {
		_, err := n.Try("urbdadm", "primary", r0)
		return err
	})
}

// onBlock does one request on the first block of a volume of the server with that index, and flushes.
func (p *pair) onBlock(server, volume int, command uint16, block []byte) {
	p.t.Helper()
	c, err := native.Dial(p.Nodes[server].Socket(native.Minor(server, volume)))
	if err == nil {
		err = errors.Join(c.Do(command, 0, 0, block), c.Do(native.Flush, 0, 0, nil), c.Close())
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

func blockOf(text string) []byte { return bytes.Repeat([]byte(text), 4096)[:4096] }

func awaitReason(t testing.TB, n *native.Node, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, want, func() error {
		if text, _ := n.Try("urbdsetup", "status", "--json", r0); !strings.Contains(text, want) {
			return errors.New(text)
		}
		return nil
	})
}
