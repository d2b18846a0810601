package bind

import (
	"github.com/urbd/urbd/transport/tcp"
	"github.com/urbd/urbd/transport/wire"
)

// dialect9 is not empty in programs that meet DRBD 9 in tests: until its dialect is complete, no
// other offers it. The linker sets it:
//
//	go build -ldflags "-X github.com/urbd/urbd/control/node/bind.dialect9=yes" ./cmd/urbd
var dialect9 string

// offer9 offers a peer DRBD 9's dialect, too, where we do so.
func offer9(p *tcp.Params) {
	if dialect9 != "" {
		p.MaxVersion, p.Features = 124, wire.Features84|wire.FF2PCV2|wire.FFStanding
	}
}
