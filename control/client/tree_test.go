package client

import (
	"context"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/release"
)

// otherDaemon answers each dump with the next facts of a channel. With nil it does not know CmdGetFacts.
type otherDaemon struct {
	netlink.Handler
	facts chan *genl.ResourceFacts
}

func (d otherDaemon) Dump(_ context.Context, _ netlink.Peer, _ *genl.Message, send func(*genl.Message) error) error {
	facts := <-d.facts
	if facts == nil {
		return &netlink.Error{Errno: unix.EOPNOTSUPP, Text: "command 129 is not a request"}
	}
	answer := genl.NewMessage(genl.CmdGetResources, genl.NoMinor, uint32(genl.NoError))
	answer.PutContext(genl.Named("r0"))
	answer.Put(facts)
	return send(answer)
}

func TestLoadFactsGoesByTheLevel(t *testing.T) {
	controltest.Isolate(t)
	daemon := otherDaemon{control.New(&controltest.Fake{}, func(err error) { t.Error(err) }), make(chan *genl.ResourceFacts, 1)}
	server, err := netlink.Listen(daemon)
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
	for name, c := range map[string]struct {
		facts *genl.ResourceFacts
		want  release.Level // TooOld stands for a refusal.
	}{
		"0.2":          {nil, release.TooOld},
		"0.5":          {&genl.ResourceFacts{MayPromote: true}, release.TooOld},
		"0.6":          {&genl.ResourceFacts{Level: 6}, release.Level06},
		"this release": {genl.ResourceFacts{}.WithLevel(), release.Current},
		"the next one": {&genl.ResourceFacts{Level: release.Newest}, release.Newest},
		"a later one":  {&genl.ResourceFacts{Level: release.Newest + 1}, release.TooOld},
	} {
		daemon.facts <- c.facts
		got, err := LoadFacts(client, "")
		if c.want == release.TooOld && !release.IsRefusal(err) || c.want != release.TooOld && (err != nil || got.Resources[0].Facts.Level != c.want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}
