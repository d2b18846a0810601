package e2e

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0      = native.Resource
	block   = 4096
	mib     = 1 << 20
	timeout = time.Minute
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// noise returns bytes that differ for each seed.
func noise(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // It never fails.
	return b
}

// use has a client of a volume on node i for a while. That node is Primary.
func use(t testing.TB, c *native.Cluster, i, volume int, do func(*native.Client)) {
	t.Helper()
	client, err := native.Dial(c.Nodes[i].Socket(native.Minor(i, volume)))
	check(t, err)
	defer client.Close()
	do(client)
	check(t, client.Do(native.Flush, 0, 0, nil))
}

// write writes to a volume on the first node.
func write(t testing.TB, c *native.Cluster, volume int, at int64, data []byte) {
	t.Helper()
	use(t, c, 0, volume, func(client *native.Client) {
		for done := 0; done < len(data); done += mib {
			check(t, client.Do(native.Write, 0, at+int64(done), data[done:min(done+mib, len(data))]))
		}
	})
}

// contentOf reads a volume on the first node.
func contentOf(t testing.TB, c *native.Cluster, volume int) (data []byte) {
	t.Helper()
	use(t, c, 0, volume, func(client *native.Client) {
		data = make([]byte, client.Size)
		for at := 0; at < len(data); at += mib {
			check(t, client.Do(native.Read, 0, int64(at), data[at:min(at+mib, len(data))]))
		}
	})
	return data
}

// adm runs urbdadm with an answer on its input, and demands an exit code and some texts.
func adm(t testing.TB, n *native.Node, answer, line string, code int, wanted ...string) {
	t.Helper()
	out, err := n.Exec(timeout, answer, append([]string{"urbdadm"}, strings.Fields(line)...)...)
	check(t, err)
	isRight := out.Status == code
	for _, text := range wanted {
		isRight = isRight && strings.Contains(out.Stdout+out.Stderr, text)
	}
	if !isRight {
		t.Fatalf("%s# urbdadm %s: %+v; want code %d and %q", n.Name, line, out, code, wanted)
	}
}

func statesIn(t testing.TB, n *native.Node, folder string) (states []struct{ Name string }) {
	t.Helper()
	check(t, json.Unmarshal([]byte(n.Run("urbdadm", "backup", "--list", "--json", folder)), &states))
	return states
}

func expectStart(t testing.TB, path string, want []byte) {
	t.Helper()
	got, err := os.ReadFile(path)
	check(t, err)
	if !bytes.HasPrefix(got, want) {
		t.Fatalf("%s does not begin with the %d bytes that it should have", path, len(want))
	}
}

// expectNewest has qemu-img compare the first volume of a folder's newest backup with some data.
func expectNewest(t testing.TB, n *native.Node, folder string, want []byte) {
	t.Helper()
	states := statesIn(t, n, folder)
	check(t, os.WriteFile(folder+".raw", want, 0o600))
	n.Run("qemu-img", "compare", "-F", "raw", folder+"/"+states[len(states)-1].Name+"/volume0.qcow2", folder+".raw")
	n.Shell("for layer in " + folder + "/layers/*.qcow2; do qemu-img check $layer; done")
}

// killedAt returns the words that run urbdadm until one of its threads makes a system call for the nth time.
func killedAt(call, nth, line string) []string { return signalledAt("KILL", call, nth, line) }

// signalledAt is killedAt with any signal.
func signalledAt(signal, call, nth, line string) []string {
	return append([]string{"strace", "-f", "-e", "trace=" + call, "-e", "inject=" + call + ":signal=" + signal + ":when=" + nth, "urbdadm"},
		strings.Fields(line)...)
}
