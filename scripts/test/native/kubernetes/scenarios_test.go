//go:build ecosystem

package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// scenarios are those of blockstor's tests/e2e that pass here. docs/internals/testing.md accounts for the others.
var scenarios = []string{
	"affinity-controller", "auto-diskful", "clone", "evacuate", "network-partition", "no-drbd",
	"observability-linstor-node-bridge", "recovery-discard-my-data", "recovery-down-reverses", "recovery-primary-force",
	"recovery-setgi-per-peer", "replica-add-no-resync", "resize-no-drbd", "resize-plain", "snapshot-restore-cross-node",
	"state-standalone-partition", "tiebreaker", "toggle-disk", "two-primaries-live-migration",
}

// clientScenarios pass too, and need LINBIT's client "linstor".
var clientScenarios = []string{
	"client-compat", "lc-rd-delete-churn", "recovery-auto-place-real-drbd", "recovery-late-vd-real-drbd",
	"recovery-node-id-mismatch", "state-inconsistent-mid-sync",
}

// kubeletObjects are what a kubelet and the DaemonSet's controller would make for a worker.
const kubeletObjects = `
apiVersion: v1
kind: Node
metadata: {name: %[1]s}
status: {conditions: [{type: Ready, status: "True"}], addresses: [{type: InternalIP, address: %[2]s}]}
---
apiVersion: v1
kind: Pod
metadata: {name: satellite-%[1]s, namespace: blockstor-system, labels: {app: blockstor-satellite}}
spec: {nodeName: %[1]s, containers: [{name: satellite, image: none}]}
`

const runningPod = `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}],
  "containerStatuses": [{"name": "satellite", "ready": true, "image": "none", "imageID": "", "restartCount": 0, "state": {"running": {}}}]}}`

// A scenario also exits with 0 when it is skipped, or fails in a way that its authors know. Only one that
// has reached its end prints such a line.
var passed = regexp.MustCompile(`(?m)^(>> PASS |PASS [a-z]|>> ([A-Z -]+|client-compat) OK\b)`)

// blockstor's own end-to-end scenarios run unchanged. They reach the workers by "kubectl exec" and use
// /dev/drbdN; the scripts in testdata/blockstor stand in for those. SCENARIOS names others than the usual ones.
func TestBlockstorScenarios(t *testing.T) {
	blockstorSource(t)
	needPrograms(t, "kubectl", "jq", "curl", "socat", "python3", "iptables", "nbdfuse", "nbdinfo")
	s := newStand(t, "alpha", "beta", "gamma")
	s.control.Run("kubectl", "-n", "blockstor-system", "create", "serviceaccount", "default")
	for _, n := range s.workers {
		s.standInForKubelet(n)
	}
	kubectl, _ := exec.LookPath("kubectl") // needPrograms has found it.
	standIns, err := filepath.Abs("../../../../testdata/blockstor/control")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("STAND_KUBECTL", kubectl)
	t.Setenv("STAND_LOGS", s.control.Lab().Logs())
	t.Setenv("STORPOOL", pool)
	t.Setenv("PATH", standIns+":"+os.Getenv("PATH"))

	names := strings.Fields(os.Getenv("SCENARIOS"))
	if len(names) == 0 {
		names = slices.Concat(clientScenarios, scenarios)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath("linstor"); err != nil && slices.Contains(clientScenarios, name) {
				t.Skipf("%s was NOT RUN: %v", name, err)
			}
			if name == "lifecycle-toggle-migrate" {
				s.addPool("zfs-thin") // The scenario needs a pool of this name, and nothing of ZFS.
			}
			log := filepath.Join(s.control.Lab().Logs(), filepath.Base(name)+".log")
			o, err := s.control.Exec(10*time.Minute, "", "sh", "-c", `exec bash "$0" "$1" >"$2" 2>&1`,
				filepath.Join(s.source, "tests/e2e", name+".sh"), s.kubeDir, log)
			text, _ := os.ReadFile(log)
			if err != nil || o.Status != 0 || !passed.Match(text) {
				t.Errorf("exit status %d (%v):\n%s", o.Status, err, text)
			}
		})
	}
}

func (s *stand) standInForKubelet(n *native.Node) {
	s.t.Helper()
	s.create(fmt.Sprintf(kubeletObjects, n.Name, n.Addr))
	s.control.Run("kubectl", "-n", "blockstor-system", "patch", "pod", "satellite-"+n.Name, "--subresource=status", "-p", runningPod)
	s.t.Setenv("STAND_PID_"+n.Name, fmt.Sprint(n.Daemon().Pid()))
}

// addPool gives each worker a second pool of files.
func (s *stand) addPool(name string) {
	s.t.Helper()
	dir := filepath.Join(poolDir, name)
	for _, n := range s.workers {
		n.Run("mkdir", dir)
		s.create(fmt.Sprintf(poolObject, n.Name, name, dir))
	}
}
