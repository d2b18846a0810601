package main

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
)

func peerOf(role genl.Role, repl genl.Repl, disk genl.Disk) control.Connection {
	return control.Connection{Net: control.NetConf{Name: "beta"}, Info: genl.ConnectionInfo{State: genl.Connected, Role: role},
		PeerDevices: []control.PeerDevice{{Info: genl.PeerDeviceInfo{ReplState: repl, DiskState: disk}}}}
}

func TestDependentPrimary(t *testing.T) {
	fed := peerOf(genl.RolePrimary, genl.SyncSource, genl.Inconsistent)
	for name, row := range map[string]struct {
		peers            []control.Connection
		noData           replication.OnNoData
		dependentPrimary bool
	}{
		"a Primary is synchronised": {peers: []control.Connection{fed}, dependentPrimary: true},
		"it is about to be":         {peers: []control.Connection{peerOf(genl.RolePrimary, genl.WFBitMapS, genl.Outdated)}, dependentPrimary: true},
		"its I/O would wait":        {peers: []control.Connection{fed}, noData: replication.OnDSuspendIO},
		"a third node serves it":    {peers: []control.Connection{fed, peerOf(genl.RoleSecondary, genl.Established, genl.UpToDate)}},
		"a Secondary is":            {peers: []control.Connection{peerOf(genl.RoleSecondary, genl.SyncSource, genl.Inconsistent)}},
		"it has good data":          {peers: []control.Connection{peerOf(genl.RolePrimary, genl.Established, genl.UpToDate)}},
		"no peer":                   {},
	} {
		r := control.Resource{Name: "r0", Connections: row.peers}
		r.Opts.OnNoData = uint32(row.noData)
		if err := dependentPrimary([]control.Resource{r}); (err != nil) != row.dependentPrimary || err != nil && !strings.Contains(err.Error(), "wait-sync r0") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDependentPrimaryEnds(t *testing.T) {
	looks := 0
	err := awaitNoDependentPrimary(func() []control.Resource {
		looks++
		if looks > 2 {
			return nil
		}
		return []control.Resource{{Connections: []control.Connection{peerOf(genl.RolePrimary, genl.SyncSource, genl.Inconsistent)}}}
	})
	if err != nil || looks != 3 {
		t.Errorf("%v after %d looks", err, looks)
	}
}
