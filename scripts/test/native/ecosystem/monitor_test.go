//go:build ecosystem

package ecosystem

import (
	"encoding/json"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// fetch is a command that gets PORT/PATH from its own node.
func fetch(what string) []string {
	return []string{"curl", "-sS", "--fail-with-body", "--noproxy", "*", "http://127.0.0.1:" + what}
}

// check_drbd and node_exporter, fed as docs/ecosystem.md says. A client is no reason for alarm.
func TestReadersOfProc(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}})
	a := c.Nodes[0]
	a.Run("mkdir", "/run/urbd-proc")
	a.Start("exporter", "prometheus-node-exporter", "--web.listen-address=127.0.0.1:9101",
		"--path.procfs=/run/urbd-proc", "--collector.disable-defaults", "--collector.drbd")
	look := func(status int, series ...string) {
		t.Helper()
		o, err := a.Exec(timeout, "", "sh", "-c", "urbdsetup proc-drbd | /usr/lib/nagios/plugins/check_drbd -p - -d All")
		if err != nil || o.Status != status {
			t.Fatalf("check_drbd: %+v, %v; want status %d", o, err, status)
		}
		a.Shell("cd /run/urbd-proc && urbdsetup proc-drbd >new && mv new drbd")
		for _, s := range series {
			says(t, a, s, true, fetch("9101/metrics")...)
		}
	}
	const ok, warning = 0, 1
	a.Run("urbdadm", "primary", "r0")
	look(ok, `node_drbd_connected{device="drbd10"} 1`, `node_drbd_disk_state_is_up_to_date{device="drbd10",node="remote"} 1`)
	a.Run("urbdadm", "disconnect", "r0:beta")
	look(warning, `node_drbd_connected{device="drbd10"} 0`)
	write(t, a, native.Minor(0, 0), 0, "alone")
	look(warning, `node_drbd_out_of_sync_bytes{device="drbd10"} 4096`)
}

// Prometheus scrapes urbd-exporter on a Primary and on a client. It has an answer to each query
// of the dashboard, and the counts of trouble are 0.
func TestDashboard(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}})
	a := c.Nodes[0]
	exporter := t.TempDir() + "/urbd-exporter"
	a.RunFor(2*timeout, "go", "build", "-C", inTree(t, "."), "-trimpath", "-o", exporter, "./cmd/urbd-exporter")
	for _, n := range c.Nodes {
		n.Start("exporter", exporter, "--listen", n.Addr+":9943")
	}
	a.WriteFile("/run/prometheus.yml", c.Expand(`scrape_configs: [{job_name: urbd, scrape_interval: 1s,
  static_configs: [{targets: ["${alpha.addr}:9943", "${gamma.addr}:9943"]}]}]`))
	a.Start("prometheus", "prometheus", "--config.file=/run/prometheus.yml", "--storage.tsdb.path=/run/tsdb", "--web.listen-address=127.0.0.1:9090")
	write(t, a, native.Minor(0, 0), 0, "counted")
	ask := func(query, want string) {
		t.Helper()
		says(t, a, want, true, fetch("9090/api/v1/query?query="+url.QueryEscape(query))...)
	}
	ask("sum(urbd_up)", `,"2"]`)

	var dashboard struct {
		Panels []struct {
			Type    string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(a.Run("cat", inTree(t, "scripts/dist/grafana.json"))), &dashboard); err != nil || dashboard.Panels == nil {
		t.Fatal("no panels: ", err)
	}
	variables := strings.NewReplacer("$instance", ".*", "$resource", "r0", "$__rate_interval", "1m")
	for _, p := range dashboard.Panels {
		want := `"name":"r0"`
		if p.Type == "stat" {
			want = `,"0"]`
		}
		for _, q := range p.Targets {
			ask(variables.Replace(q.Expr), want)
		}
	}
}

// Prometheus' own checker accepts the alert rules that the package ships, and they fire when they should.
func TestAlertRules(t *testing.T) {
	for verb, file := range map[string]string{"check": "prometheus-alerts.yml", "test": "prometheus-alerts.test.yml"} {
		out, err := exec.Command("promtool", verb, "rules", inTree(t, "scripts/dist/"+file)).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "SUCCESS") {
			t.Errorf("promtool, of the package prometheus: %s: %v\n%s", verb, err, out)
		}
	}
}
