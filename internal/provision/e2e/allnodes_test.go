package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

func TestHealthOfAllNodes(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "gamma")
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	alpha.Run(initCommand("demo alpha:/dev/sdb beta:/dev/sdb gamma:none --yes")...)
	alpha.Run("urbdadm", "primary", "demo")
	// finds waits for these kinds of findings, and returns the text. The nodes keep their votes in memory.
	finds := func(kinds ...string) string {
		t.Helper()
		lab.Eventually(t, time.Minute, fmt.Sprint("the findings ", kinds), func() error {
			text := alpha.Shell("urbdadm health --all-nodes --json || true")
			var overview struct{ Findings []struct{ Kind string } }
			if err := json.Unmarshal([]byte(text), &overview); err != nil {
				return fmt.Errorf("%w: %s", err, text)
			}
			var found []string
			for _, f := range overview.Findings {
				if f.Kind != "votes-volatile" {
					found = append(found, f.Kind)
				}
			}
			if !slices.Equal(found, kinds) {
				return fmt.Errorf("%s", text)
			}
			return nil
		})
		text := alpha.Shell("urbdadm health --all-nodes demo || true")
		t.Log(text)
		return strings.Join(strings.Fields(text), " ")
	}
	expectText(t, finds(), "demo/0 alpha Primary UpToDate 31.9 MiB 2 of 2", "demo/0 beta Secondary UpToDate", "demo/0 gamma Secondary none")

	const secret = "not-the-same-Zq7vK2xW9mRt4bLc8YhN"
	beta.Run("urbdadm", "net-options", "--shared-secret="+secret, "demo:alpha")
	text := finds("settings-differ", "config-differs")
	expectText(t, text, "The nodes differ in shared-secret between alpha and beta.")
	if strings.Contains(text+beta.Shell("urbdadm health --json --settings=salt || true"), secret) {
		t.Error("the secret is shown")
	}
	beta.Run("urbdadm", "adjust", "demo")

	beta.Run("urbdadm", "detach", "demo")
	expectText(t, finds("no-disk"), "Run on beta: urbdadm attach demo/0")
	beta.Run("urbdadm", "down", "demo")
	expectText(t, finds("not-up"), "demo beta down", "Run on beta: urbdadm up demo")
	beta.Run("urbdadm", "up", "demo")

	gamma.Shell("urbdadm down demo; rm /etc/ssh/authorized")
	expectText(t, finds("node-unknown", "not-connected"), "demo gamma unknown", "Permission denied")

	watch := alpha.Start("watch", "urbdadm", "health", "--all-nodes", "--watch")
	watch.AwaitLog("gamma is unknown")
	gamma.Run("cp", "/etc/ssh/ssh_known_hosts", "/etc/ssh/authorized")
	gamma.Shell("sed -i 's/^\\* //' /etc/ssh/authorized")
	watch.AwaitLog("Run on gamma: urbdadm up demo")
	watch.Signal(syscall.SIGTERM)
	watch.Wait(time.Minute)

	alpha.Shell(`ssh-keygen -q -t ed25519 -N "" -f /run/other; echo "* $(cat /run/other.pub)" >/etc/ssh/ssh_known_hosts`)
	for _, command := range []string{"health --all-nodes", "backup demo beta:/srv/far"} {
		expectText(t, strings.Join(strings.Fields(alpha.Shell("urbdadm "+command+" 2>&1 || true")), " "), "checking; Host key verification failed")
	}
}
