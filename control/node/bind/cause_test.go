package bind

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport"
	"github.com/urbd/urbd/transport/tcp"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/transport/wire"
)

// firstDialError dials until the dialer has something to say.
func firstDialError(p tcp.Params) (trouble error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	p.Trouble = func(err error) {
		if trouble == nil {
			trouble = err
		}
		cancel()
	}
	if _, err := new(tcp.Connector).Dial(ctx, p); trouble == nil {
		return err
	}
	return trouble
}

func TestCausesOfTheDialer(t *testing.T) {
	taken, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	busy := netip.MustParseAddrPort(taken.Addr().String())
	_, late := (&net.Dialer{Deadline: time.Unix(1, 0)}).Dial("tcp4", busy.String())
	for want, err := range map[state.Cause]error{
		state.CauseNobodyListens: firstDialError(tcp.Params{Local: tcptest.Addr(t), Remote: tcptest.Addr(t)}),
		state.CausePortInUse:     firstDialError(tcp.Params{Local: busy, Remote: tcptest.Addr(t)}),
		state.CauseConfiguration: firstDialError(tcp.Params{}),
		state.CauseNoAnswer:      late,
		state.CauseNetwork:       errors.New("connection refused"), // Words alone are no cause.
	} {
		if got := CauseOf(err); got != want {
			t.Errorf("%v: cause %d, want %d", err, got, want)
		}
	}
}

func TestCauseOfADamagedPacket(t *testing.T) {
	_, ofDigest := downOf(transport.DownProtocol, fmt.Errorf("receive: %w", &wire.Error{IsDamaged: true}))
	_, ofTLS := downOf(transport.DownNetwork, unix.EBADMSG)
	_, other := downOf(transport.DownProtocol, &wire.Error{})
	if ofDigest != state.CauseDamagedPacket || ofTLS != state.CauseDamagedPacket || other != state.CauseProtocolError {
		t.Errorf("the causes are %d, %d and %d", ofDigest, ofTLS, other)
	}
}
