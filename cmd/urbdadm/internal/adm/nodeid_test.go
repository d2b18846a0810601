package adm

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// pairRunning is what show says of a pair whose own end is node 0.
const pairRunning = `resource "r0" {
    _this_host { node-id 0; volume 0 { device minor 1; disk "/dev/x"; meta-disk internal; } }
    connection {
        _peer_node_id 1;
        path { _this_host %s; _remote_host %s; }
        _cstate Connected;
        net { _name "bravo"; }
        volume 0 { disk { } }
    }
}
`

// pairConf is that pair in a file without node ids.
func pairConf(t *testing.T, alpha, bravo string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "r0.res")
	text := fmt.Sprintf(`global { disable-ip-verification; } resource r0 { device /dev/drbd1; disk /dev/x; meta-disk internal;
		handlers { fence-peer "echo $DRBD_MY_NODE_ID $DRBD_NODE_ID_1"; } on alpha { address %s; } on bravo { address %s; } }`, alpha, bravo)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestKeepsNodeIDs: addresses whose order is another one move a pair, they don't part it.
func TestKeepsNodeIDs(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	before, after := pairConf(t, "10.0.0.1:7701", "10.0.0.2:7701"), pairConf(t, "10.5.0.20:7701", "10.5.0.10:7701")
	show := "*\"show r0\") cat <<'END'\n" + fmt.Sprintf(pairRunning, "ipv4 10.0.0.1:7701", "ipv4 10.0.0.2:7701") + "END\n;;"
	const asked = "urbdsetup show r0\n"
	moved := asked + "urbdsetup status r0 --json\nurbdsetup disconnect r0 1\n" +
		"urbdsetup del-path r0 1 ipv4:10.0.0.1:7701 ipv4:10.0.0.2:7701\n" +
		"urbdsetup new-path r0 1 ipv4:10.5.0.20:7701 ipv4:10.5.0.10:7701\n" +
		"urbdsetup connect r0 1\n"
	for _, c := range []struct{ conf, show, args, ran string }{
		{before, show, "adjust r0", asked},
		{after, show, "adjust r0", moved},
		{after, show, "disconnect r0", asked + "urbdsetup disconnect r0 1\n"},
		{after, "*show*) exit 10;;", "disconnect r0", asked + "urbdsetup disconnect r0 0\n"}, // not up: as the file has it
		{after, show, "primary r0", "urbdsetup primary r0\n"},
	} {
		argv0, log := fakeTools(t, c.show)
		_, stderr, code := run(argv0, append([]string{"-c", c.conf}, strings.Fields(c.args)...)...)
		if got := logged(t, log); got != c.ran || code != 0 {
			t.Errorf("%s: exit code %d, ran\n%swant\n%s%s", c.args, code, got, c.ran, stderr)
		}
		if advised := strings.Contains(stderr, "on alpha { node-id 0; ... }\n\ton bravo { node-id 1; ... }"); advised != (c.ran == moved) {
			t.Errorf("%s says\n%s", c.args, stderr)
		}
	}

	t.Setenv("DRBD_PEER_NODE_ID", "1") // as the server says it to handlers
	if stdout, stderr, _ := run("urbdadm", "-c", after, "fence-peer", "r0"); stdout != "0 bravo\n" {
		t.Errorf("the handler saw %q\n%s", stdout, stderr)
	}
}

// A change of the own node id that is refused at its detach connects the peer again. There is no way back
// once the resource has been taken down.
func TestRenumberingIsTakenBack(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := filepath.Join(t.TempDir(), "r0.res")
	text := `global { disable-ip-verification; } resource r0 { device /dev/drbd1; disk /dev/x; meta-disk internal;
		on alpha { node-id 7; address 10.0.0.1:7701; } on bravo { node-id 1; address 10.0.0.2:7701; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	connected := fmt.Sprintf(pairRunning, "ipv4 10.0.0.1:7701", "ipv4 10.0.0.2:7701")
	for failing, takenBack := range map[string]bool{"detach": true, "new-resource": false} {
		left := filepath.Join(t.TempDir(), "left")
		argv0, log := fakeTools(t, fmt.Sprintf(`*"show r0") if [ -e %[1]s ]; then echo '%[2]s'; else echo '%[3]s'; fi;;
			*" disconnect "*) touch %[1]s;;
			*" %[4]s "*) exit 11;;`, left, strings.Replace(connected, "Connected", "StandAlone", 1), connected, failing))
		_, stderr, code := run(argv0, "-c", conf, "adjust", "r0")
		ran := logged(t, log)
		if code == 0 || strings.HasSuffix(ran, "urbdsetup connect r0 1\n") != takenBack || strings.Contains(stderr, "taken back") != takenBack {
			t.Errorf("%s fails: exit code %d, ran\n%s%s", failing, code, ran, stderr)
		}
	}
}

// TestSameAddress: an address in other words is the same address.
func TestSameAddress(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	lo, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	conf := pairConf(t, "ipv6 [fe80::1%lo]:7701", "ipv6 [fe80:0:0::2%lo]:7701")
	for zone, same := range map[int]bool{lo.Index: true, lo.Index + 1: false} {
		here, there := fmt.Sprintf("ipv6 [fe80::1%%%d]:7701", zone), fmt.Sprintf("ipv6 [fe80::2%%%d]:7701", zone)
		argv0, log := fakeTools(t, "*\"show r0\") cat <<'END'\n"+fmt.Sprintf(pairRunning, here, there)+"END\n;;")
		_, stderr, code := run(argv0, "-c", conf, "adjust", "r0")
		if got := logged(t, log); code != 0 || (got == "urbdsetup show r0\n") != same {
			t.Errorf("interface %d: exit code %d, ran\n%s%s", zone, code, got, stderr)
		}
	}
}

// TestMinorInUse: a volume goes whatever the role is, unless somebody has it open. Then nothing is begun.
func TestMinorInUse(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := pairConf(t, "10.0.0.1:7701", "10.0.0.2:7701")
	show := "*\"show r0\") cat <<'END'\n" + strings.Replace(fmt.Sprintf(pairRunning, "ipv4 10.0.0.1:7701", "ipv4 10.0.0.2:7701"), "minor 1", "minor 9", 1) + "END\n;;"
	for open, want := range map[bool]int{true: exitConfig, false: 0} {
		status := fmt.Sprintf(`[{"name": "r0", "role": "Primary", "devices": [{"minor": 8, "open": true}, {"minor": 9, "open": %v}]}]`, open)
		argv0, log := fakeTools(t, show+" *\"status r0 --json\") echo '"+status+"';;")
		_, stderr, code := run(argv0, "-c", conf, "adjust", "r0")
		if begun := strings.Contains(logged(t, log), "urbdsetup detach --diskless 9\nurbdsetup del-minor 9\n"); code != want || begun == open || strings.Contains(stderr, "Nothing was changed") != open {
			t.Errorf("open %v: exit code %d, ran\n%s%s", open, code, logged(t, log), stderr)
		}
	}
}

// A Primary gives up the last good copy of a volume only after a connected peer has removed that volume.
func TestLastCopyGoesAfterAPeers(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := pairConf(t, "10.0.0.1:7701", "10.0.0.2:7701")
	running := strings.Replace(fmt.Sprintf(pairRunning, "ipv4 10.0.0.1:7701", "ipv4 10.0.0.2:7701"), "node-id 0;",
		`node-id 0; volume 1 { device minor 9; disk "/dev/y"; meta-disk internal; }`, 1)
	for replication, goes := range map[string]bool{"Established": false, "Off": true} {
		status := fmt.Sprintf(`[{"role": "Primary", "devices": [{"volume": 1, "minor": 9, "disk-state": "UpToDate"}], "connections": [{"connection-state":
			"Connected", "peer_devices": [{"volume": 1, "peer-disk-state": "Outdated", "replication-state": %q}]}]}]`, replication)
		argv0, log := fakeTools(t, fmt.Sprintf(`*"show r0") echo '%s';; *"status r0 --json") echo '%s';;`, running, status))
		_, stderr, code := run(argv0, "-c", conf, "adjust", "r0")
		if ran := logged(t, log); strings.Contains(ran, "del-minor 9") != goes || strings.Contains(stderr, "Nothing was changed") == goes {
			t.Errorf("replication %s: exit code %d, ran\n%s%s", replication, code, ran, stderr)
		}
	}
}
