package agent

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/provision/protocol"
)

func TestAConfinedAgentTouchesOneResourceAndOneDisk(t *testing.T) {
	const text = `resource v { device minor 1;
		on a { node-id 0; address 192.0.2.1:7; disk "/pool/v.img"; meta-disk internal; }
		on b { node-id 1; address 192.0.2.2:7; disk none; } }`
	edited := func(old, next string) string { return strings.Replace(text, old, next, 1) }
	only := &Confinement{Resource: "v", Disk: "/pool/v.img"}
	for _, q := range []protocol.Request{{Resource: "v", Disk: "/pool/v.img"}, {Config: text}, {Change: &protocol.ChangeRequest{Text: []byte(text)}}} {
		if err := only.check(&q); err != nil {
			t.Errorf("%+v: %v", q, err)
		}
	}
	refused := []protocol.Request{
		{Resource: "w"}, {Disk: "/dev/sda"}, {Disk: "/pool/v.img/../w.img"}, {MetaDisk: "/dev/sda"}, {Restore: &protocol.RestoreRequest{}},
		{Change: &protocol.ChangeRequest{Resource: "w"}}, {Change: &protocol.ChangeRequest{Volume: protocol.Volume{Disk: "/dev/sda"}}},
	}
	for _, bad := range []string{
		edited("/pool/v.img", "/dev/sda"), edited("internal", "/dev/sda"), edited("resource v", "resource w"),
		edited("device", `handlers { fence-peer "true"; } device`), edited("device", `template-file "/etc/other"; device`),
		text + `include "/etc/*.conf";`, text + `include "/etc/other";`, text + "common { }", text + edited("resource v", "resource w"),
	} {
		refused = append(refused, protocol.Request{Config: bad}, protocol.Request{Change: &protocol.ChangeRequest{Text: []byte(bad)}})
	}
	for _, q := range refused {
		if only.check(&q) == nil {
			t.Errorf("%+v with %+v is allowed", q, q.Change)
		}
	}
}
