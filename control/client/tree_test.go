package client

import (
	"context"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// olderDaemon refuses CmdGetFacts as the releases do that don't know it.
type olderDaemon struct{ netlink.Handler }

func (d olderDaemon) Dump(ctx context.Context, from netlink.Peer, m *genl.Message, send func(*genl.Message) error) error {
	if m.Command == genl.CmdGetFacts {
		return &netlink.Error{Errno: unix.EOPNOTSUPP, Text: "command 129 is not a request"}
	}
	return d.Handler.Dump(ctx, from, m, send)
}

// New tools meet an older daemon in the middle of an upgrade. They get the states without the facts.
func TestLoadFactsFromAnOlderDaemon(t *testing.T) {
	controltest.Isolate(t)
	backend := &controltest.Fake{}
	backend.Set(func(all *[]control.Resource) {
		*all = []control.Resource{{Name: "r0", Facts: genl.ResourceFacts{Examined: true}, Devices: []control.Device{{Minor: 7}}}}
	})
	server, err := netlink.Listen(olderDaemon{control.New(backend, func(err error) { t.Error(err) })})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- server.Serve(ctx) }()
	defer func() { stop(); <-done }()
	client, err := netlink.Dial()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	got, err := LoadFacts(client, "")
	if err != nil || len(got.Resources) != 1 || len(got.Resources[0].Devices) != 1 || got.Resources[0].Facts.Examined {
		t.Errorf("got %+v, %v", got, err)
	}
}
