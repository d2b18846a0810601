package main

import (
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// seenBy returns a resource as one of its nodes lists it. The layout has a letter for each node: P is a Primary
// and S a Secondary. The letter is in lower case if the node has no disk. The nodes are called a, b, c and so on.
func seenBy(self int, layout string) []control.Resource {
	r := control.Resource{Name: "r0"}
	for id, letter := range layout {
		role, diskless := genl.RoleSecondary, letter == 'p' || letter == 's'
		if letter == 'P' || letter == 'p' {
			role = genl.RolePrimary
		}
		if id == self {
			r.Opts.NodeID, r.Info.Role = uint32(id), role
			r.Devices = []control.Device{{Info: genl.DeviceInfo{IntentionalDiskless: diskless}}}
			continue
		}
		r.Connections = append(r.Connections, control.Connection{PeerNodeID: uint32(id), Net: control.NetConf{Name: string(rune('a' + id))},
			Info: genl.ConnectionInfo{Role: role}, PeerDevices: []control.PeerDevice{{Info: genl.PeerDeviceInfo{PeerIntentionalDiskless: diskless}}}})
	}
	return []control.Resource{r}
}

func TestAllNodesNameTheSamePrimaryToDemote(t *testing.T) {
	const nobody = -1
	for layout, demote := range map[string]int{
		"PSS": nobody, "SSS": nobody, "PP": nobody, "PPs": nobody, "Pp": nobody, "ppS": nobody,
		"PPS": 1, "SPP": 2, "pPS": 0, "PSp": 2, "ppSS": 1, "PPP": 2, "PpP": 1,
	} {
		for self := range layout {
			err := refuseTwoPrimaries("urbd 1", seenBy(self, layout))
			want := `run "urbdadm secondary r0" on ` + string(rune('a'+demote)) + "\n"
			if self == demote {
				want = `run "urbdadm secondary r0" on this node`
			}
			if (err == nil) != (demote == nobody) || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("node %d of %s says: %v", self, layout, err)
			}
		}
	}
}

// The successor of this test says hello as an older release does.
func TestOlderSuccessorBesideTwoPrimaries(t *testing.T) {
	t.Setenv("URBD_TEST_SUCCESSOR", "serves")
	for _, force := range []bool{false, true} {
		d := testDaemon(t)
		var x *door
		opened := make(chan struct{})
		x, err := openDoor(d, func() { <-opened; go x.close().succeed(nil) }, &resources{all: seenBy(0, "PPS")})
		if err != nil {
			t.Fatal(err)
		}
		close(opened)
		a, err := ask(d.o.runDir, os.Args[0], force)
		if err != nil || (a.Err == "") != force || !force && !strings.Contains(a.Err, "urbdadm secondary r0") {
			t.Errorf("with force %v: %+v, %v", force, a, err)
		}
		if heir := x.close(); heir != nil {
			_ = heir.end()
		}
	}
}
