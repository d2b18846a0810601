//go:build ecosystem

package kube

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/klog/v2"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
)

// A controlPlane is a real API server on loopback, with the controllers for budgets and owners, and without kubelets.
type controlPlane struct {
	t         *testing.T
	dir, host string
}

func (p *controlPlane) try(script string) (string, error) {
	c := exec.Command("bash", "-eo", "pipefail", "-c", script)
	c.Env = append(os.Environ(), "KUBECONFIG="+p.dir+"/kubeconfig", "HOME="+p.dir, "dir="+p.dir)
	text, err := c.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", script, err, text)
	}
	return string(text), err
}

func (p *controlPlane) run(script string) string {
	p.t.Helper()
	text, err := p.try(script)
	if err != nil {
		p.t.Fatal(err)
	}
	return text
}

func (p *controlPlane) await(what string, look func() error) {
	p.t.Helper()
	lab.Eventually(p.t, 4*time.Minute, what, func() error {
		err := look()
		if err != nil {
			time.Sleep(time.Second) // Each look costs much CPU time.
		}
		return err
	})
}

func (p *controlPlane) awaitScript(script string) {
	p.t.Helper()
	p.await(script, func() error { _, err := p.try(script); return err })
}

func (p *controlPlane) start(line string) {
	words := strings.Fields(line)
	c := exec.Command(words[0], words[1:]...)
	c.Dir, c.SysProcAttr = p.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := c.Start(); err != nil {
		p.t.Fatalf("%v: docs/internals/testing.md says where to get it", err)
	}
	p.t.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
}

func startControlPlane(t *testing.T) *controlPlane {
	freePort := func() int {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		return l.Addr().(*net.TCPAddr).Port
	}
	etcd, port := fmt.Sprint("http://127.0.0.1:", freePort()), freePort()
	p := &controlPlane{t, t.TempDir(), fmt.Sprint("https://127.0.0.1:", port)}
	p.run(`cd $dir; echo test,admin,1,system:masters >tokens; openssl genrsa -out accounts.key 2048; umask 077
		echo '{apiVersion: v1, kind: Config, current-context: x, contexts: [{name: x, context: {cluster: c, user: u}}], users: [{name: u, user: {token: test}}],
		  clusters: [{name: c, cluster: {server: "` + p.host + `", certificate-authority: apiserver.crt}}]}' | sed '1i---' >kubeconfig`)
	p.start(fmt.Sprintf("etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls=%s --advertise-client-urls=%[1]s --listen-peer-urls=http://127.0.0.1:%d", etcd, freePort()))
	p.start(fmt.Sprintf(`kube-apiserver --etcd-servers=%s --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --secure-port=%d
		--cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC --allow-privileged --service-cluster-ip-range=10.96.0.0/24 --watch-cache=false
		--enable-priority-and-fairness=false --service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key`, etcd, port))
	p.awaitScript("test -e $dir/apiserver.crt; sleep 2; kubectl get --raw=/readyz")
	p.start("kube-controller-manager --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --controllers=disruption,serviceaccount,garbagecollector")
	return p
}

// TestChartsRights has the controller do its work with the rights that the chart gives it.
func TestChartsRights(t *testing.T) {
	const account = "system:serviceaccount:storage:urbd-csi-controller"
	p, ctx := startControlPlane(t), t.Context()
	const chart = " urbd -n storage ../../../../scripts/dist/chart"
	p.run("git -C ../../../.. archive " + gotool.Release05 + " scripts/dist/chart | tar -x -C $dir; helm install urbd -n storage --create-namespace $dir/scripts/dist/chart")
	config := &rest.Config{Host: p.host, BearerToken: "test", TLSClientConfig: rest.TLSClientConfig{CAFile: p.dir + "/apiserver.crt"}, Impersonate: rest.ImpersonationConfig{UserName: account}}
	c, err := newCluster(config, "storage")
	if err != nil {
		t.Fatal(err)
	}

	certify := func() string {
		dir := t.TempDir()
		p.await("the certificates", func() error { return c.Certify(ctx, "urbd-csi", dir) })
		return p.run("kubectl -n storage get secret urbd-csi-agent -o 'jsonpath={.data.ca\\.crt}' | base64 -d | cmp - " + filepath.Join(dir, "ca.crt") + "; cat " + dir + "/*")
	}
	t.Log("The values and the certificates of 0.5 outlast two upgrades.")
	old := p.run(`for file in ca.crt tls.crt tls.key; do kubectl -n storage get secret urbd-csi-controller -o "jsonpath={.data.${file/./\\.}}" | base64 -d; done`)
	p.run("helm upgrade --reuse-values" + chart + "; helm upgrade --reset-then-reuse-values" + chart)
	if certify() != old {
		t.Error("the certificates of 0.5 have changed")
	}

	t.Log("The certificates are made once, and outlast an upgrade and the loss of the agents' Secret.")
	p.run("helm uninstall -n storage urbd; helm install --set csi.replicationNetwork=10.1.0.0/24" + chart)
	first := certify()
	p.run("helm upgrade" + chart + "; kubectl -n storage delete secret urbd-csi-agent")
	if certify() != first {
		t.Error("the certificates have changed")
	}

	t.Log("The controller can tell which namespaces exist.")
	for name, exists := range map[string]bool{"default": true, "shop": false} {
		if has, err := c.HasNamespace(ctx, name); err != nil || has != exists {
			t.Errorf("the namespace %q exists: %v (%v)", name, has, err)
		}
	}

	t.Log("The controller makes no other pod than a guard.")
	p.awaitScript(`! kubectl -n storage --as ` + account + ` run x --image=x --dry-run=server --privileged -l urbd.github.io/guard=spare 2>$dir/said; grep -q "only its guards" $dir/said`)

	t.Log("No needed guard can be evicted, and only one spare one.")
	c.GuardTemplate = "urbd-csi-guard"
	guard := func(holds map[string]decide.GuardClass) {
		t.Helper()
		p.await("the guards", func() error {
			return c.Guard(ctx, func(map[string]decide.Guard) map[string]decide.Guard {
				wanted := map[string]decide.Guard{}
				for node, hold := range holds {
					wanted[node] = decide.Guard{Class: hold, Why: "A test says so."}
				}
				return wanted
			})
		})
	}
	evict := func(node string) error {
		pods, _, err := c.readGuards(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return c.EvictPod(ctx, controller.Pod{Namespace: "storage", Name: pods[node].Name, UID: string(pods[node].UID)})
	}
	guard(map[string]decide.GuardClass{"a": decide.Needed, "b": decide.Needed, "c": decide.Late, "d": decide.Needed})
	p.run(`kubectl -n storage get pods -o name | xargs kubectl -n storage patch --subresource=status -p '{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}'`)
	p.run("helm upgrade --set image.tag=next" + chart)
	guard(map[string]decide.GuardClass{"a": decide.Spare, "b": decide.Spare, "c": decide.Late, "d": decide.Needed})
	p.await("the first eviction", func() error { return evict("a") })
	for _, node := range []string{"b", "c", "d"} {
		if err := evict(node); !apierrors.IsTooManyRequests(err) {
			t.Errorf("the eviction on %s says %v", node, err)
		}
	}
	t.Log("No budget wants more guards than it has, which is what kube-prometheus's KubePdbNotEnoughHealthyPods looks at.")
	guard(map[string]decide.GuardClass{"b": decide.Needed, "c": decide.Late, "d": decide.Needed})
	p.awaitScript(`test "$(kubectl -n storage get pdb urbd-csi-guard-needed -o 'jsonpath={.status.desiredHealthy} {.status.currentHealthy} {.status.disruptionsAllowed}')" = "3 3 0"`)
	guard(map[string]decide.GuardClass{"b": decide.Spare})
	pods, has, err := c.readGuards(ctx)
	if err != nil || len(has) != 1 || !has["b"].IsReady || pods["b"].Spec.Containers[0].Image != "urbd:next" {
		t.Fatalf("the guards are %v (%v)", has, err)
	}
	// Karpenter neither evicts a pod that tolerates its taint, nor waits for it. A kubelet minds only taints with NoExecute.
	tolerations := pods["b"].Spec.Tolerations
	for effect, want := range map[core.TaintEffect]bool{core.TaintEffectNoSchedule: false, core.TaintEffectNoExecute: true} {
		if corev1.TolerationsTolerateTaint(klog.Background(), tolerations, &core.Taint{Key: "karpenter.sh/disrupted", Effect: effect}, true) != want {
			t.Errorf("a guard has the tolerations %v, which are wrong for %s", tolerations, effect)
		}
	}
	p.await("the next eviction", func() error { return evict("b") })

	t.Log("Nothing holds a drain when the chart is gone.")
	p.run("helm uninstall -n storage urbd")
	p.awaitScript(`test -z "$(kubectl -n storage get poddisruptionbudgets -o name)"`)
}
