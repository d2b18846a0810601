package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// sample is a Primary that synchronises its peer.
func sample() control.Resource {
	netConf := controltest.NewNetConf()
	netConf.Name, netConf.TLS = "beta", true
	return control.Resource{
		Name: "r0", Info: genl.ResourceInfo{Role: genl.RolePrimary},
		Facts: genl.ResourceFacts{Scrubs: `{"since":1,"latest":{"state":"waiting","done":1,"total":4},
			"complete":{"state":"finished","ended":1000,"differing":5,"repaired":4,"mended":3,"left":1}}`},
		Devices: []control.Device{{Volume: 0, Minor: 10, Facts: genl.DeviceFacts{UnreadableCount: 1, BadLocations: 2,
			HasChecksums: true, ChecksumsAreCounted: true, ChecksumsKnown: 1536, ChecksumsMissing: 2048, Mismatches: 6, RepairedCorrupt: 1}, Info: genl.DeviceInfo{DiskState: genl.UpToDate, HasQuorum: true, IsOpen: true},
			Stats: genl.DeviceStatistics{Size: 2048, Read: 20, Write: 30, RefusedWrites: 2, Guarantee: "none"}}},
		Connections: []control.Connection{{PeerNodeID: 1, Net: netConf, Info: genl.ConnectionInfo{State: genl.Connected, Role: genl.RoleSecondary},
			Stats: genl.ConnectionStatistics{CertificateExpires: 1800000000, TLSWarning: "soon"},
			PeerDevices: []control.PeerDevice{{Volume: 0, Minor: 10, Info: genl.PeerDeviceInfo{ReplState: genl.SyncSource, DiskState: genl.Inconsistent},
				Stats: genl.PeerDeviceStatistics{OutOfSync: 8, Sent: 6, Received: 4}}}}},
	}
}

// serviceDirEnv names the folder in which the program finds the files of services.
const serviceDirEnv = "URBD_TEST_SERVICES"

// TestMain makes the test binary the program when a test starts it as one.
func TestMain(m *testing.M) {
	if os.Getenv("URBD_TEST_AS_TOOL") != "" {
		servicefile.Dir, servicefile.RunDir = os.Getenv(serviceDirEnv), os.Getenv(serviceDirEnv)
		farcopy.Dir, farcopy.RunDir = servicefile.Dir, servicefile.Dir
		main()
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// printed is what the program prints. It needs a process, all of whose threads are in the
// network namespace of the test.
func printed(t *testing.T) string {
	t.Helper()
	var out, errs bytes.Buffer
	cmd := exec.Command(os.Args[0], "--print")
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "URBD_TEST_AS_TOOL=1"), &out, &errs
	if err := cmd.Run(); err != nil || errs.Len() > 0 {
		t.Fatalf("%v\n%s", err, errs.String())
	}
	return out.String()
}

func TestMetrics(t *testing.T) {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	f.Set(func(tree *[]control.Resource) { *tree = []control.Resource{sample()} })
	dir := t.TempDir()
	t.Setenv(serviceDirEnv, dir)
	servicefile.Dir, servicefile.RunDir = dir, dir
	farcopy.Dir, farcopy.RunDir = dir, dir
	if err := errors.Join(farcopy.Write("r0", &farcopy.Schedule{Folder: "far:/b", Seconds: 30}),
		farcopy.WriteStatus("r0", farcopy.Status{Folder: "far:/b", Newest: time.Unix(2000, 0), Error: "full"}),
		servicefile.Write("r0", &servicefile.Service{Mode: servicefile.Run, Units: []string{"app.service"}}),
		servicefile.WriteStatus("r0", &servicefile.Status{At: servicefile.Now() + time.Hour, Phase: servicefile.Running, Failures: 2, Moves: 7})); err != nil {
		t.Fatal(err)
	}
	text := printed(t)
	for _, line := range []string{
		`urbd_service_running{name="r0"} 1`, `urbd_service_moves_total{name="r0"} 7`, `urbd_service_failures{name="r0"} 2`,
		`urbd_backup_newest_timestamp_seconds{name="r0"} 2000`, `urbd_backup_overdue{name="r0"} 1`, `urbd_backup_failing{name="r0"} 1`,
		`urbd_up 1`, `drbd_resource_resources 1`, // values and units as in drbd-reactor
		`drbd_version{kmod="9.2.0",utils="9.34.0"} 1`,
		`drbd_resource_role{drbd_resource_role="Primary",name="r0"} 1`,
		`drbd_resource_role{drbd_resource_role="Secondary",name="r0"} 0`,
		`drbd_connection_state{conn_name="beta",drbd_connection_state="Connected",name="r0",peer_node_id="1"} 1`,
		`drbd_device_state{drbd_device_state="UpToDate",minor="10",name="r0",volume="0"} 1`,
		`drbd_device_size_bytes{minor="10",name="r0",volume="0"} 1.048576e+06`,
		`drbd_device_written_bytes_total{minor="10",name="r0",volume="0"} 15360`,
		`drbd_peerdevice_outofsync_bytes{conn_name="beta",name="r0",peer_node_id="1",volume="0"} 4096`,
		`urbd_request_duration_seconds_bucket{minor="10",name="r0",operation="write",volume="0",le="0.001048576"} 0`,
		`urbd_request_duration_seconds_bucket{minor="10",name="r0",operation="write",volume="0",le="0.002097152"} 2`,
		`urbd_request_duration_seconds_sum{minor="10",name="r0",operation="write",volume="0"} 0.004`,
		`urbd_request_duration_seconds_count{minor="10",name="r0",operation="flush",volume="0"} 0`,
		`urbd_tls_certificate_expiry_timestamp_seconds{conn_name="beta",name="r0",peer_node_id="1"} 1.8e+09`,
		`urbd_device_refused_writes_total{minor="10",name="r0",volume="0"} 2`,
		`urbd_device_promise{minor="10",name="r0",volume="0"} 0`,
		`urbd_device_promise_wanted{minor="10",name="r0",volume="0"} 0`,
		`urbd_resource_health{name="r0"} 1`,
		`urbd_scrub_last_end_timestamp_seconds{name="r0"} 1000`, `urbd_scrub_overdue{name="r0"} 1`, `urbd_scrub_progress_ratio{name="r0"} 0.25`,
		`urbd_scrub_last_blocks{name="r0",result="differing"} 5`, `urbd_scrub_last_blocks{name="r0",result="repaired"} 4`,
		`urbd_scrub_last_blocks{name="r0",result="mended"} 3`, `urbd_scrub_last_blocks{name="r0",result="left"} 1`,
		`urbd_device_unreadable_places{minor="10",name="r0",volume="0"} 1`, `urbd_device_bad_places{minor="10",name="r0",volume="0"} 2`,
		`urbd_device_checksums{minor="10",name="r0",volume="0"} 1`, `urbd_device_checksums_ratio{minor="10",name="r0",volume="0"} 0.75`,
		`urbd_device_checksum_mismatches_total{minor="10",name="r0",volume="0"} 6`, `urbd_device_checksum_mended_blocks_total{minor="10",name="r0",volume="0"} 1`,
		`urbd_resource_finding{kind="certificate",name="r0"} 1`,
		`urbd_tls_warning{conn_name="beta",name="r0",peer_node_id="1"} 1`,
		`urbd_peer_ack_duration_seconds_count{conn_name="beta",name="r0",peer_node_id="1",volume="0"} 2`,
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("%s is missing", line)
		}
	}
	for _, m := range all {
		if !strings.Contains(text, "# HELP "+m.name+" ") {
			t.Errorf("%s is in the list, and nothing says it", m.name)
		}
	}
	if t.Failed() {
		t.Log(text)
	}
}

// TestNameThatIsNotUTF8 costs no metric.
func TestNameThatIsNotUTF8(t *testing.T) {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	r := sample()
	r.Connections[0].Net.Name = "m\xfcnchen"
	f.Set(func(tree *[]control.Resource) { *tree = []control.Resource{r} })
	text := printed(t)
	for _, name := range []string{"drbd_connection_congested", "urbd_peer_ack_duration_seconds_count"} {
		if !strings.Contains(text, name+"{conn_name=\"m\uFFFDnchen\"") {
			t.Errorf("%s is missing:\n%s", name, text)
		}
	}
}

// TestNoDaemon says so in a metric: Prometheus knows what an exporter is that is gone.
func TestNoDaemon(t *testing.T) {
	controltest.Isolate(t)
	if text := printed(t); !strings.Contains(text, "\nurbd_up 0\n") || strings.Contains(text, "drbd_") {
		t.Error(text)
	}
}

// TestServe answers on a Unix socket until it is told to end.
func TestServe(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "one"}))
	socket := filepath.Join(t.TempDir(), "metrics")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", socket)
	}}}
	l, err := listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, l, registry, defaultLimits) }()
	answer, err := client.Get("http://urbd/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if body, err := io.ReadAll(answer.Body); err != nil || answer.StatusCode != http.StatusOK || !strings.Contains(string(body), "one 0") {
		t.Errorf("%v, %v: %s", answer.Status, err, body)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
