package main

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
)

// resources stands for a node.
type resources struct {
	all  []control.Resource
	why  error
	hung error
}

func (r *resources) Snapshot() []control.Resource { return r.all }
func (r *resources) CheckVoteStore() error        { return nil }
func (r *resources) CheckHungDisks() error        { return r.hung }
func (r *resources) CheckSlowWrites() error       { return nil }
func (r *resources) Reconnectable() error         { return r.why }

func TestUpgradeKeepsConnections(t *testing.T) {
	t.Setenv("URBD_TEST_SUCCESSOR", "serves")
	for name, c := range map[string]struct {
		node    resources
		force   bool
		refused string
	}{
		"a certificate":           {resources{why: errors.New("r0:beta: expired")}, false, "r0:beta: expired"},
		"a certificate, by force": {resources{why: errors.New("r0:beta: expired")}, true, ""},
		"a hung disk":             {resources{hung: errors.New("r0 hangs")}, false, "r0 hangs"},
		"a hung disk, by force":   {resources{hung: errors.New("r0 hangs")}, true, ""},
	} {
		d := testDaemon(t)
		var x *upgradeServer
		opened := make(chan struct{})
		x, err := listenForUpgrades(d, func() { <-opened; go x.close().takeOver(nil) }, &c.node)
		if err != nil {
			t.Fatal(err)
		}
		close(opened)
		a, err := ask(d.o.runDir, os.Args[0], c.force)
		if err != nil || (a.Err == "") != (c.refused == "") || !strings.Contains(a.Err, c.refused) || a.Err != "" && !strings.Contains(a.Err, "--force") {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
		if next := x.close(); next != nil {
			_ = next.end()
		}
	}
}
