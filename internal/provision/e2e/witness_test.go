package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// startWitness runs a witness with a new folder on a node, and returns it with its token.
func startWitness(n *lab.Node, name string) (*lab.Proc, string) {
	return startWitnessIn(n, name, "/run/"+name)
}

func startWitnessIn(n *lab.Node, name, folder string) (*lab.Proc, string) {
	token := strings.TrimSpace(n.Run("urbd", "witness", "token", "site", "--state", folder))
	running := n.Start(name, "urbd", "witness", "--state", folder)
	running.AwaitLog("the witness is ready")
	return running, token
}

// keepWriting writes to a Primary until stop is called. No write may fail.
func keepWriting(t *testing.T, n *native.Node) (stop func()) {
	client, err := native.Dial(n.Socket(1))
	if err != nil {
		t.Fatal(err)
	}
	ends, failure := make(chan struct{}), make(chan error, 1)
	go func() {
		for block := noise(1, 4096); ; {
			select {
			case <-ends:
				failure <- client.Close()
				return
			case <-time.After(20 * time.Millisecond):
			}
			if err := client.Do(native.Write, native.FUA, mib, block); err != nil {
				failure <- err
				return
			}
		}
	}()
	return func() {
		close(ends)
		if err := <-failure; err != nil {
			t.Fatalf("a write has failed: %v", err)
		}
	}
}

func awaitOutput(t *testing.T, n *native.Node, command, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, command+" says "+want, func() error {
		if text := n.Shell("(" + command + ") 2>&1 | tr -s ' \n' ' ' || true"); !strings.Contains(text, want) {
			return errors.New(text)
		}
		return nil
	})
}

// awaitThirdVote waits until the other server of demo could go on without this one.
func awaitThirdVote(t *testing.T, n *native.Node) {
	t.Helper()
	awaitOutput(t, n, "urbdadm may-stop >/dev/null 2>&1; echo status $?", "status 0")
}

// TestWitnessOfARunningPair adds a witness, replaces it and a server, and removes all.
func TestWitnessOfARunningPair(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "delta")
	alpha, beta, delta := c.Nodes[0], c.Nodes[1], c.Nodes[2] // The witness runs on delta.
	apply := func(words string) string { return alpha.Shell("urbdadm apply demo --yes " + words) }
	refuses := func(words, why string) {
		t.Helper()
		before := contentOf(t, alpha, resourceFile)
		expectText(t, alpha.Fails("sh", "-c", "urbdadm apply demo --yes "+words).Stderr, why)
		expectEqual(t, "the file", contentOf(t, alpha, resourceFile), before)
	}
	first, token := startWitness(delta.Node, "first")
	expectText(t, alpha.Shell("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb --yes; urbdadm wait-sync demo"), "A witness is recommended")
	stop := keepWriting(t, alpha)

	refuses("--witness delta", "needs one token")
	refuses("--witness delta --token "+link.NewToken().String(), "cannot be used")
	refuses("alpha:/dev/sdb beta:/dev/sdb delta:none --witness delta --token "+token, "exactly two nodes")
	expectText(t, apply("--witness delta --token "+token), "becomes the third vote", "quorum majority")
	file := contentOf(t, alpha, resourceFile)
	expectEqual(t, "the file of beta", contentOf(t, beta, resourceFile), file)
	if strings.Contains(string(file), token) {
		t.Error("the token is in the file")
	}
	expectText(t, apply("alpha:/dev/sdb beta:/dev/sdb --witness delta --token "+token), "keeps its vote")
	expectEqual(t, "the file after the same command", contentOf(t, alpha, resourceFile), file)
	awaitOutput(t, beta, "urbdadm health --all-nodes demo | grep -c witness", "0") // Nobody tries to log in there.

	first.Kill()
	awaitOutput(t, alpha, "urbdadm health demo", "Check that the witness runs")
	awaitOutput(t, alpha, "urbdadm health demo", "could not survive the loss of a node now")
	second, token := startWitness(delta.Node, "second")
	put(t, alpha, "/run/token", token+"\n", 0o600)
	expectText(t, apply("--witness delta --token-file /run/token"), "takes the place")
	stop()

	beta.Run("urbdadm", "down", "demo")
	beta.Run("urbdadm", "up", "demo")
	beta.Run("urbdadm", "disconnect", "demo")
	second.Kill()
	_, token = startWitness(delta.Node, "third")
	refuses("--witness delta --token "+token, "add --force")
	expectText(t, apply("--force --witness delta --token "+token), "Repeat this command")
	awaitOutput(t, alpha, "urbdadm status demo | grep -c connection: ; true", "0")
	apply("--witness delta --token " + token)

	refuses("alpha:/dev/sdb delta:/dev/sdb", "needs a key for the witness")
	refuses("alpha:/dev/sdb beta:/dev/sdb delta:none", "--witness none")
	apply("alpha:/dev/sdb delta:/dev/sdb --witness delta --token " + token)
	write(t, alpha, 1, 0, noise(2, 4096))
	expectEqual(t, "the new server's disk", stored(t, delta.Disk(0), 4096), noise(2, 4096))

	expectText(t, apply("--witness none"), "is removed", "two nodes are left")
	if file := string(contentOf(t, delta, resourceFile)); strings.Contains(file, "witness") {
		t.Errorf("the file still has the witness:\n%s", file)
	}
	delta.Run("urbd", "witness", "call", "site", alpha.Addr+":7789", delta.Addr+":7789", "--state", "/run/third")
	apply("--witness calls --token " + token)
	awaitThirdVote(t, alpha)
	expectText(t, apply("--witness delta --token "+token), "keeps its vote")
	alpha.Run("urbdadm", "destroy", "demo", "--yes")
	if _, err := os.Stat(delta.Root(resourceFile)); err == nil {
		t.Error("destroy has left the file")
	}
	awaitOutput(t, delta, "find /run/third -path '*/votes/*' -type f | wc -l", "0")
}
