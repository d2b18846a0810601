//go:build ecosystem

package kubernetes

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/guesttest/lab"
	"github.com/urbd/urbd/scripts/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const chart = "../../chart"

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443", certificate-authority: /run/kube/apiserver.crt}}]
users: [{name: u, user: {token: test}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`

// startAPIServer runs etcd and kube-apiserver on the loopback interface of a node.
func startAPIServer(t *testing.T, n *native.Node) {
	t.Helper()
	for _, name := range []string{"helm", "etcd", "kube-apiserver", "kubectl", "openssl"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatalf("%v: docs/kubernetes.md says where to get it, and KUBE_BIN=DIR names its folder", err)
		}
	}
	n.Shell("mkdir -m 700 /run/kube; cd /run/kube; echo test,admin,1,system:masters >tokens; openssl genrsa -out accounts.key 2048")
	if err := os.WriteFile(n.Root("/run/kube/config"), []byte(kubeconfig), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBECONFIG", "/run/kube/config")
	t.Setenv("HOME", "/run/kube")
	n.Start("etcd", "etcd", "--data-dir=/run/kube/etcd")
	n.Start("apiserver", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address="+n.Addr,
		"--cert-dir=/run/kube", "--token-auth-file=/run/kube/tokens", "--authorization-mode=RBAC", "--allow-privileged",
		"--service-cluster-ip-range=10.96.0.0/24", "--service-account-issuer=test",
		"--service-account-key-file=/run/kube/accounts.key", "--service-account-signing-key-file=/run/kube/accounts.key")
	lab.Eventually(t, 2*time.Minute, "kube-apiserver", func() error {
		time.Sleep(time.Second) // Each try costs much CPU time.
		_, err := n.Try("kubectl", "get", "--raw=/readyz")
		return err
	})
}

func TestChart(t *testing.T) {
	n := native.New(t, native.Options{Nodes: []string{"alpha"}}).Nodes[0]
	startAPIServer(t, n)
	n.Run("kubectl", "create", "namespace", "storage")
	n.Run("kubectl", "-n", "storage", "create", "serviceaccount", "default") // A controller would make it.
	other := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(other, []byte(`{toolsDir: "", metrics: {enabled: false}, image: {tag: 123}, imagePullSecrets: [{name: s}],
  extraEnv: [{name: URBD_POLL_US, value: "0"}], extraVolumes: [{name: tls, secret: {secretName: tls}}],
  extraVolumeMounts: [{name: tls, mountPath: /etc/tls}]}`), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, values := range []string{other, chart + "/values.yaml"} {
		n.Run("helm", "lint", "--strict", "-f", values, chart)
		n.Shell("helm template urbd -n storage -f " + values + " " + chart + " | kubectl apply --server-side --force-conflicts --dry-run=server --validate=strict --warnings-as-errors -f -")
		n.Run("helm", "upgrade", "--install", "urbd", "-n", "storage", "-f", values, chart)
	}
	get := func(path string) string {
		return n.Run("kubectl", "-n", "storage", "get", "daemonset", "urbd", "-o", "jsonpath={"+path+"}")
	}
	if got := get(".spec.updateStrategy.rollingUpdate"); got != `{"maxSurge":0,"maxUnavailable":1}` {
		t.Errorf("it is updated by %s", got)
	}
	// Admission judges pods, and not the templates that they are made from.
	pod := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"},"spec":` + get(".spec.template.spec") + "}"
	if o, err := n.Exec(time.Minute, pod, "kubectl", "-n", "storage", "create", "--validate=strict", "-f", "-"); err != nil || o.Status != 0 {
		t.Errorf("its pod is refused: %v %s", err, o.Stderr)
	}
	// The probes are commands that a real daemon answers.
	for _, probe := range []string{"livenessProbe", "readinessProbe"} {
		command := get(".spec.template.spec.containers[0]." + probe + ".exec.command[*]")
		n.Run(strings.Fields(strings.TrimPrefix(command, "/usr/sbin/"))...)
	}
	n.Run("helm", "uninstall", "urbd", "-n", "storage")
}
