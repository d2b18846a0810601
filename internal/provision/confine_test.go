package provision

import (
	"strings"
	"testing"
)

func TestAConfinedAgentTouchesOneResourceAndOneDisk(t *testing.T) {
	const text = `resource v { device minor 1;
		on a { node-id 0; address 192.0.2.1:7; disk "/pool/v.img"; meta-disk internal; }
		on b { node-id 1; address 192.0.2.2:7; disk none; } }`
	edited := func(old, next string) string { return strings.Replace(text, old, next, 1) }
	only := &Confinement{Resource: "v", Disk: "/pool/v.img"}
	for _, q := range []request{{Resource: "v", Disk: "/pool/v.img"}, {Config: text}, {Change: &changeRequest{Text: []byte(text)}}} {
		if err := only.check(&q); err != nil {
			t.Errorf("%+v: %v", q, err)
		}
	}
	refused := []request{
		{Resource: "w"}, {Disk: "/dev/sda"}, {Disk: "/pool/v.img/../w.img"}, {MetaDisk: "/dev/sda"}, {Start: &startRequest{}},
		{Change: &changeRequest{Resource: "w"}}, {Change: &changeRequest{Volume: volume{Disk: "/dev/sda"}}},
	}
	for _, bad := range []string{
		edited("/pool/v.img", "/dev/sda"), edited("internal", "/dev/sda"), edited("resource v", "resource w"),
		edited("device", `handlers { fence-peer "true"; } device`), edited("device", `template-file "/etc/other"; device`),
		text + `include "/etc/*.conf";`, text + `include "/etc/other";`, text + "common { }", text + edited("resource v", "resource w"),
	} {
		refused = append(refused, request{Config: bad}, request{Change: &changeRequest{Text: []byte(bad)}})
	}
	for _, q := range refused {
		if only.check(&q) == nil {
			t.Errorf("%+v with %+v is allowed", q, q.Change)
		}
	}
}

func TestInitWritesTheOptionsOfTheCommandLine(t *testing.T) {
	spec := &Spec{Resource: "v"}
	for _, arg := range []string{"on-no-quorum=io-error", "c-max-rate=10M", "ping-int=3", "ping-int=4"} {
		if err := spec.SetOption(arg); err != nil {
			t.Fatal(err)
		}
	}
	text := (&plan{spec: spec}).configText()
	for line, count := range map[string]int{"on-no-quorum io-error;": 1, "suspend-io": 0, "c-max-rate 10M;": 1, "ping-int 4;": 1, "ping-int 3;": 0} {
		if strings.Count(text, line) != count {
			t.Errorf("%q is not %d times in:\n%s", line, count, text)
		}
	}
	for _, arg := range []string{"", "quorum", "colour=red", "auto-promote=perhaps", "quorum=1;}", "shared-secret=x", "fence-peer=true"} {
		if spec.SetOption(arg) == nil {
			t.Errorf("%q is accepted", arg)
		}
	}
}
