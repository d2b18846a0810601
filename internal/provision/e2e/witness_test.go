package e2e

import (
	"errors"
	"os"
	"regexp"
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
	c := freshMachines(t, "alpha", "beta", "delta", "far")
	alpha, beta, delta, far := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	apply := func(words string) string { return alpha.Shell("urbdadm apply demo --yes " + words) }
	refuses := func(words, why string) {
		t.Helper()
		before := contentOf(t, alpha, resourceFile)
		expectText(t, alpha.Fails("sh", "-c", "urbdadm apply demo --yes "+words).Stderr, why)
		expectEqual(t, "the file", contentOf(t, alpha, resourceFile), before)
	}
	first, token := startWitness(far.Node, "first")
	expectText(t, alpha.Fails(command("init demo alpha:/dev/sdb beta:/dev/sdb --yes --witness alpha --token "+token)...).Stderr, "would be on alpha", "Nothing was changed")
	expectText(t, alpha.Shell("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb --yes; urbdadm wait-sync demo"), "A witness is recommended")
	stop := keepWriting(t, alpha)

	refuses("--witness beta --token "+token, "would be on beta")
	refuses("--witness localhost --token "+token, "would be on the server that dials it")
	refuses("alpha:/dev/sdb far:/dev/sdb --witness far --token "+token, "would be on far")
	refuses("--witness far", "needs one token")
	refuses("--witness far --token "+link.NewToken().String(), "cannot be used")
	refuses("alpha:/dev/sdb beta:/dev/sdb delta:none --witness far --token "+token, "exactly two nodes")
	expectText(t, apply("--witness far --token "+token), "becomes the third vote", "quorum majority")
	file := contentOf(t, alpha, resourceFile)
	expectEqual(t, "the file of beta", contentOf(t, beta, resourceFile), file)
	if strings.Contains(string(file), token) {
		t.Error("the token is in the file")
	}
	expectText(t, apply("alpha:/dev/sdb beta:/dev/sdb --witness far --token "+token), "keeps its vote")
	expectEqual(t, "the file after the same command", contentOf(t, alpha, resourceFile), file)
	awaitOutput(t, beta, "urbdadm health --all-nodes demo | grep -c witness", "0") // Nobody tries to log in there.

	far.Run("mount", "--bind", "-o", "ro", "/run/first", "/run/first")
	awaitOutput(t, beta, "urbdadm health demo", "Make the folder of the witness writable")
	awaitOutput(t, alpha, "urbdadm may-stop", "witness could not store its vote")

	first.Kill()
	awaitOutput(t, alpha, "urbdadm health demo", "Check that the witness runs")
	awaitOutput(t, alpha, "urbdadm health demo", "could not survive the loss of a node now")
	second, token := startWitness(far.Node, "second")
	put(t, alpha, "/run/token", token+"\n", 0o600)
	expectText(t, apply("--witness far --token-file /run/token"), "takes the place")
	stop()

	beta.Run("urbdadm", "down", "demo")
	beta.Run("urbdadm", "up", "demo")
	beta.Run("urbdadm", "disconnect", "demo")
	second.Kill()
	_, token = startWitness(far.Node, "third")
	refuses("--witness far --token "+token, "add --force")
	expectText(t, apply("--force --witness far --token "+token), "Repeat this command")
	awaitOutput(t, alpha, "urbdadm status demo | grep -c connection: ; true", "0")
	apply("--witness far --token " + token)

	refuses("alpha:/dev/sdb delta:/dev/sdb", "needs a key for the witness")
	refuses("alpha:/dev/sdb beta:/dev/sdb delta:none", "--witness none")
	apply("alpha:/dev/sdb delta:/dev/sdb --witness far --token " + token)
	write(t, alpha, 1, 0, noise(2, 4096))
	expectEqual(t, "the new server's disk", stored(t, delta.Disk(0), 4096), noise(2, 4096))

	expectText(t, apply("--witness none"), "is removed", "two nodes are left")
	if file := string(contentOf(t, delta, resourceFile)); strings.Contains(file, "witness") {
		t.Errorf("the file still has the witness:\n%s", file)
	}
	far.Run("urbd", "witness", "call", "site", alpha.Addr+":7789", delta.Addr+":7789", "--state", "/run/third")
	apply("--witness calls --token " + token)
	awaitThirdVote(t, alpha)
	expectText(t, apply("--witness far --token "+token), "keeps its vote")
	alpha.Run("urbdadm", "destroy", "demo", "--yes")
	if _, err := os.Stat(delta.Root(resourceFile)); err == nil {
		t.Error("destroy has left the file")
	}
	awaitOutput(t, far, "find /run/third -path '*/votes/*' -type f | wc -l", "0")
}

// switchOff ends the daemon of a node and lets nobody log in there, and waits until a peer has noticed.
func switchOff(t *testing.T, n, peer *native.Node) {
	n.Kill()
	n.Shell("rm -rf /run/urbd/* /etc/ssh/authorized")
	awaitOutput(t, peer, "urbdadm cstate demo:"+n.Name+" | grep -c ^Connected", "0")
}

// A server that was replaced while it was dead is switched on again, and is forced to be Primary.
func TestReplacedServerComesBack(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "delta", "far")
	alpha, beta, delta, far := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	_, token := startWitness(far.Node, "witness")
	witness := " --yes --witness far --token " + token
	alpha.Shell("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb" + witness + "; urbdadm wait-sync demo")
	awaitThirdVote(t, alpha)
	switchOff(t, beta, alpha)

	replace := "urbdadm apply demo alpha:/dev/sdb delta:/dev/sdb" + witness
	expectText(t, alpha.Shell(replace), "no former server has one")
	expectText(t, alpha.Shell(replace), "keeps its vote")
	alpha.Run("urbdadm", "secondary", "demo")

	beta.Boot()
	beta.Run("urbdadm", "up", "demo")
	awaitOutput(t, beta, "urbdadm health demo", "has been removed") // alpha or the witness says so, whichever is first.
	awaitOutput(t, beta, "urbdadm health demo", "urbdadm destroy demo")
	beta.Run("urbdadm", "primary", "--force", "demo")
	beta.Kill()
	if list := far.Run("urbd", "witness", "list", "--state", "/run/witness"); !regexp.MustCompile(`VOLUMES\nsite +demo +\w+ +2 +1\s*$`).MatchString(list) {
		t.Errorf("the witness has more than the live pair:\n%s", list)
	}

	awaitThirdVote(t, alpha)
	alpha.Kill()
	awaitOutput(t, delta, "urbdadm primary demo && echo promoted", "promoted")
	write(t, delta, 1, 0, noise(3, 4096))
}

// Without a witness, a node that has left still knows the secret. It comes back at the address that its successor has now.
func TestReplacedNodeComesBackAtItsAddress(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "gamma", "delta")
	alpha, beta, delta := c.Nodes[0], c.Nodes[1], c.Nodes[3]
	const address = "10.77.0.99"
	move := func(from, to *native.Node) {
		if from != nil {
			from.Shell("ip addr del " + address + "/32 dev eth0")
		}
		to.Shell("ip addr add " + address + "/32 dev eth0")
		c.Each(func(n *native.Node) { n.Shell("ip neigh flush all") })
	}
	move(nil, beta)
	alpha.Shell("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none --yes --address beta:" + address + "; urbdadm wait-sync demo")
	awaitThirdVote(t, alpha)
	switchOff(t, beta, alpha)
	move(beta, delta)
	alpha.Shell("urbdadm apply demo alpha:/dev/sdb delta:/dev/sdb gamma:none --yes --address delta:" + address)

	delta.Run("urbdadm", "down", "demo")
	move(delta, beta)
	beta.Boot()
	beta.Run("urbdadm", "up", "demo")
	awaitOutput(t, alpha, "urbdadm health demo", "presented a node_id of 1")
	write(t, alpha, 1, 0, noise(4, 4096))
	beta.Fails("urbdadm", "primary", "demo")
	if string(stored(t, beta.Disk(0), 4096)) == string(noise(4, 4096)) {
		t.Error("the node that has left has got a write")
	}

	beta.Kill()
	move(beta, delta)
	delta.Run("urbdadm", "up", "demo")
	awaitThirdVote(t, alpha)
	expectEqual(t, "the successor's disk", stored(t, delta.Disk(0), 4096), noise(4, 4096))
}
