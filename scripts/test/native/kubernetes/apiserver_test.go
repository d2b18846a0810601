//go:build ecosystem

package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: c, cluster: {server: "https://%s:6443", certificate-authority: apiserver.crt}}]
users: [{name: u, user: {token: test}}]
contexts: [{name: x, context: {cluster: c, user: u}}]
current-context: x
`

func needPrograms(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatalf("%v: docs/internals/testing.md says where to get it, and KUBE_BIN=DIR names its folder", err)
		}
	}
}

// startAPIServer runs etcd and kube-apiserver on a node, and sets KUBECONFIG for the programs of all
// nodes. It returns the folder of that file.
func startAPIServer(t *testing.T, n *native.Node) (dir string) {
	t.Helper()
	needPrograms(t, "etcd", "kube-apiserver", "kubectl", "openssl")
	dir = t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	n.Shell("cd " + dir + "; echo test,admin,1,system:masters >tokens; openssl genrsa -out accounts.key 2048")
	if err := os.WriteFile(file("kubeconfig"), fmt.Appendf(nil, kubeconfig, n.Addr), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBECONFIG", file("kubeconfig"))
	t.Setenv("HOME", dir)
	n.Start("etcd", "etcd", "--data-dir=/run/etcd")
	n.Start("kube-apiserver", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address="+n.Addr, "--advertise-address="+n.Addr,
		"--cert-dir="+dir, "--token-auth-file="+file("tokens"), "--authorization-mode=RBAC", "--allow-privileged",
		"--service-cluster-ip-range=10.96.0.0/24", "--service-account-issuer=test",
		"--watch-cache=false", "--enable-priority-and-fairness=false", // These two only cost CPU time here.
		"--service-account-key-file="+file("accounts.key"), "--service-account-signing-key-file="+file("accounts.key"))
	lab.Eventually(t, 2*time.Minute, "kube-apiserver", func() error {
		time.Sleep(time.Second) // Each try costs much CPU time.
		_, err := n.Try("kubectl", "get", "--raw=/readyz")
		return err
	})
	return dir
}
