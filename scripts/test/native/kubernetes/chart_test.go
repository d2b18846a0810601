//go:build ecosystem

package kubernetes

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const chart = "../../../dist/chart"

func TestChart(t *testing.T) {
	needPrograms(t, "helm")
	n := native.New(t, native.Options{Nodes: []string{"alpha"}}).Nodes[0]
	startAPIServer(t, n)
	n.Run("kubectl", "create", "namespace", "storage")
	n.Run("kubectl", "-n", "storage", "create", "serviceaccount", "default") // A controller would make it.
	other := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(other, []byte(`{toolsDir: "", udevRulesDir: "", updateStrategy: OnDelete, metrics: {enabled: false}, scrub: {enabled: false}, image: {tag: 123}, imagePullSecrets: [{name: s}],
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
	// Neither a port that is taken nor a node without ublk may leave the daemon's pod unready.
	if got := get(".spec.template.spec.containers[*].name") + get(".spec.template.spec.containers[*].ports"); got != "urbd" {
		t.Errorf("the containers and ports of the daemon's pod are %s", got)
	}
	if got := get(".spec.template.spec.volumes[*].hostPath.path"); got != "/dev /run/urbd /var/lib/urbd /run/udev/rules.d /var/lib/urbd/bin" {
		t.Errorf("the daemon's pod needs these paths of its node: %s", got)
	}
	metrics := func(kind, path string) string {
		return n.Run("kubectl", "-n", "storage", "get", kind, "urbd-metrics", "-o", "jsonpath={"+path+"}")
	}
	if labels := metrics("daemonset", ".spec.template.metadata.labels"); labels != metrics("service", ".spec.selector") || labels == get(".spec.selector.matchLabels") {
		t.Errorf("the exporter's pods have the labels %s", labels)
	}
	// Admission checks pods, and not the templates that they are made from.
	pod := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p"},"spec":` + get(".spec.template.spec") + "}"
	if o, err := n.Exec(time.Minute, pod, "kubectl", "-n", "storage", "create", "--validate=strict", "-f", "-"); err != nil || o.Status != 0 {
		t.Errorf("its pod is refused: %v %s", err, o.Stderr)
	}
	// The two controllers keep apart, and soon leave a dead node.
	const apart = `jsonpath={..podAffinityTerm.topologyKey} {..tolerations[?(@.effect=="NoExecute")].tolerationSeconds}`
	if got := n.Run("kubectl", "-n", "storage", "get", "deployment", "urbd-csi-controller", "-o", apart); got != "topology.kubernetes.io/zone 10 10" {
		t.Errorf("the controllers are spread and moved by %q", got)
	}
	// The probes are commands that a real daemon answers.
	for _, probe := range []string{"livenessProbe", "readinessProbe"} {
		command := get(".spec.template.spec.containers[0]." + probe + ".exec.command[*]")
		n.Run(strings.Fields(strings.TrimPrefix(command, "/usr/sbin/"))...)
	}
	// The timer repairs only if it is asked to, and that change replaces no daemon.
	daemons := get(".metadata.generation")
	for set, want := range map[string]string{"--set-string=scrub.repair=false": "urbd scrub-timer", "--set=scrub.repair=true": "urbd scrub-timer --repair"} {
		n.Run("helm", "upgrade", "urbd", "-n", "storage", set, chart)
		command := n.Run("kubectl", "-n", "storage", "get", "daemonset", "urbd-scrub", "-o", "jsonpath={.spec.template.spec.containers[0].command[*]}")
		if command != "/usr/sbin/"+want || get(".metadata.generation") != daemons {
			t.Errorf("with %s the timer is %q, and the daemons have the generation %s", set, command, get(".metadata.generation"))
		}
		timer := n.Start(strings.ReplaceAll(want, " ", ""), strings.Fields(want)...) // Each has a log of its own.
		timer.AwaitLog("will be scrubbed at")
		timer.Signal(syscall.SIGTERM)
		timer.Done(time.Minute)
	}
	n.Run("helm", "uninstall", "urbd", "-n", "storage")
}
