package main

import (
	"crypto/x509"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

// resources stands for a node.
type resources struct {
	all  []control.Resource
	why  error
	hung error
}

func (r *resources) Snapshot() []control.Resource { return r.all }
func (r *resources) InOtherNamespaces() bool      { return false }
func (r *resources) CheckVoteStore() error        { return nil }
func (r *resources) CheckHungDisks() error        { return r.hung }
func (r *resources) Reconnectable() error         { return r.why }

// withPeers is a resource with a connection in each of the states.
func withPeers(tls bool, states ...genl.Conn) []control.Resource {
	r := control.Resource{Name: "r0"}
	for _, s := range states {
		r.Connections = append(r.Connections, control.Connection{Net: control.NetConf{Name: "beta", TLS: tls}, Info: genl.ConnectionInfo{State: s}})
	}
	return []control.Resource{r}
}

// The successor of this test says hello as the first release does.
func TestUpgradeKeepsConnections(t *testing.T) {
	t.Setenv("URBD_TEST_SUCCESSOR", "serves")
	for name, c := range map[string]struct {
		node    resources
		force   bool
		refused string
	}{
		"a certificate":             {resources{why: errors.New("r0:beta: expired")}, false, "r0:beta: expired"},
		"a certificate, by force":   {resources{why: errors.New("r0:beta: expired")}, true, ""},
		"a hung disk":               {resources{hung: errors.New("r0 hangs")}, false, "r0 hangs"},
		"a hung disk, by force":     {resources{hung: errors.New("r0 hangs")}, true, ""},
		"a version without TLS":     {resources{all: withPeers(true, genl.Connected)}, false, "has no TLS"},
		"a version for pairs":       {resources{all: withPeers(false, genl.Connected, genl.Connecting)}, false, "one peer only"},
		"a pair that it can handle": {resources{all: withPeers(false, genl.Connected)}, false, ""},
		"peers that are away":       {resources{all: withPeers(true, genl.Connecting, genl.StandAlone)}, false, ""},
	} {
		d := testDaemon(t)
		var x *door
		opened := make(chan struct{})
		x, err := openDoor(d, func() { <-opened; go x.close().succeed(nil) }, &c.node)
		if err != nil {
			t.Fatal(err)
		}
		close(opened)
		a, err := ask(d.o.runDir, os.Args[0], c.force)
		if err != nil || (a.Err == "") != (c.refused == "") || !strings.Contains(a.Err, c.refused) || a.Err != "" && !strings.Contains(a.Err, "--force") {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
		if heir := x.close(); heir != nil {
			_ = heir.end()
		}
	}
}

// A daemon that knows nothing of certificates is not asked to hand over with one that has expired.
func TestOwnCertificates(t *testing.T) {
	ca := ktlstest.New(t)
	good, expired := ca.Node("alpha", ca), ca.Node("alpha", ca, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	if err := ownCertificates(withPeers(true, genl.Connected), expired); err == nil || !strings.Contains(err.Error(), "r0:beta: this node's certificate") {
		t.Errorf("expired: %v", err)
	}
	newer := withPeers(true, genl.Connected)
	newer[0].Connections[0].Stats.CertificateExpires = 1
	for name, err := range map[string]error{
		"a good certificate":          ownCertificates(withPeers(true, genl.Connected), good),
		"a peer that is away":         ownCertificates(withPeers(true, genl.Connecting), expired),
		"no TLS":                      ownCertificates(withPeers(false, genl.Connected), expired),
		"a daemon that checks itself": ownCertificates(newer, expired),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
