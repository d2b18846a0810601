package create

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
)

const mib = 1 << 20

func expectError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

// planOf returns the plan for nodes a, b, ... with empty disks of 1 GiB.
func planOf(t *testing.T, nodes int, address string) *plan {
	t.Helper()
	args := []string{"disk"} // The name is a keyword of the configuration.
	for i := range nodes {
		args = append(args, fmt.Sprintf("%c:/dev/sdb", 'a'+i))
	}
	spec, err := provision.ParseSpec(args)
	if err != nil {
		t.Fatal(err)
	}
	var members []*member
	for i, n := range spec.Nodes {
		addr := netip.MustParseAddr(fmt.Sprint(address, i+1))
		members = append(members, &member{node: n, ask: func(protocol.Request) (*protocol.Reply, error) { return &protocol.Reply{}, nil },
			Survey: &protocol.Survey{Name: n.Host, Address: addr, Addresses: []netip.Addr{addr}, Disk: &protocol.DiskFacts{Size: 1024 * mib}}})
	}
	p, err := makePlan(spec, members, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestConfigText(t *testing.T) {
	for nodes, address := range map[int]string{2: "192.0.2.", 3: "2001:db8::"} {
		p := planOf(t, nodes, address)
		text := p.configText()
		tree, err := config.Parse("text", []byte(text))
		if err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		conf, err := tree.Resolve()
		if err != nil || len(conf.Warnings) > 0 || len(conf.List[0].Connections) != nodes*(nodes-1)/2 {
			t.Fatalf("%v, %+v\n%s", err, conf, text)
		}
		for option, want := range map[string]bool{"auto-promote no;": nodes == 2, "quorum majority;": nodes > 2, "redundancy majority;": nodes > 2} {
			if strings.Contains(text, option) != want {
				t.Errorf("%d nodes: %q should be there: %v", nodes, option, want)
			}
		}
		if again, _ := choicesIn(text); again != p.choices {
			t.Errorf("a second run would take %+v, not %+v", again, p.choices)
		}
	}
}

func TestCheckDisks(t *testing.T) {
	holds := func(m *member, size uint64) { m.Disk.Content, m.Disk.ContentSize = "data", size }
	keep := func(m *member, size uint64) { holds(m, size); m.node.Keep = true }
	external := func(m *member, size uint64) {
		m.node.MetaDisk, m.MetaDisk = "/dev/sdc", &protocol.DiskFacts{Size: size}
	}
	sectors := func(a, b *member, content uint32) {
		a.Disk.Sector, b.Disk.Sector, b.Disk.ContentSector = 4096, 512, content
	}
	const full, room = 1024 * mib, 1024*mib - 132<<10
	for _, c := range []struct {
		name   string
		change func(p *plan, a, b *member)
		want   string
	}{
		{"empty disks", func(_ *plan, _, _ *member) {}, ""},
		{"data", func(_ *plan, _, b *member) { holds(b, 0) }, "add --keep-data b"},
		{"data that may go", func(_ *plan, _, b *member) { holds(b, 0); b.node.Overwrite = true }, ""},
		{"data on both, one may go", func(_ *plan, a, b *member) { holds(a, 0); holds(b, 0); b.node.Overwrite = true }, "a: /dev/sdb holds"},
		{"data on both, one stays", func(_ *plan, a, b *member) { holds(a, 0); keep(b, room) }, ""},
		{"one block too much", func(_ *plan, _, b *member) { keep(b, room+4096) }, "b: the meta data would overwrite the end"},
		{"a larger disk needs a larger bitmap", func(_ *plan, _, b *member) { keep(b, full) }, "136 KiB are missing"},
		{"data of unknown size", func(_ *plan, _, b *member) { keep(b, 0) }, "--meta-disk b:/dev/DEVICE"},
		{"the other disk is too small", func(_ *plan, _, b *member) { keep(b, 0); external(b, mib) }, "a: /dev/sdb is too small"},
		{"meta disks on both", func(_ *plan, a, b *member) { keep(b, 0); external(a, 132<<10); external(b, mib) }, ""},
		{"a small meta disk", func(_ *plan, a, _ *member) { external(a, 128<<10) }, "needs 132 KiB"},
		{"a meta disk with data", func(_ *plan, a, b *member) { keep(b, mib); external(a, mib); a.MetaDisk.Content = "data" }, "the meta disk /dev/sdc holds"},
		{"larger sectors than the data allow", func(_ *plan, a, b *member) { keep(b, mib); sectors(a, b, 512) }, "a: /dev/sdb has sectors of 4096 bytes"},
		{"larger sectors, and data that do not say", func(_ *plan, a, b *member) { keep(b, mib); sectors(a, b, 0) }, "at most 512 bytes"},
		{"larger sectors that the data allow", func(_ *plan, a, b *member) { keep(b, mib); sectors(a, b, 4096) }, ""},
		{"larger sectors below the data", func(_ *plan, a, b *member) { keep(a, mib); sectors(a, b, 0) }, ""},
		{"larger sectors, and no data", func(_ *plan, a, b *member) { sectors(a, b, 0) }, ""},
		{"mounted", func(_ *plan, a, _ *member) { a.Disk.Busy, a.node.Overwrite = true, true }, "is in use"},
		{"another resource", func(_ *plan, a, _ *member) { a.Disk.HasMeta, a.node.Overwrite = true, true }, "another resource"},
		{"tiny", func(_ *plan, a, _ *member) { a.Disk.Size = 8 << 10 }, "no room for data"},
		{"repeated without --keep-data", func(p *plan, _, b *member) { holds(b, mib); b.Disk.Stamp = p.stamp("b") }, "add --keep-data b"},
		{"kept beside a disk in use", func(p *plan, a, b *member) { keep(b, mib); a.Disk.Stamp, a.Disk.MetaUsed = p.stamp("a"), true }, "cannot stay"},
	} {
		p := planOf(t, 2, "192.0.2.")
		c.change(p, p.members[0], p.members[1])
		err := p.checkDisks()
		expectError(t, c.name, err, c.want)
		if kept := p.spec.KeptNode(); err == nil && kept != nil && p.source().node != kept {
			t.Errorf("%s: the data come from %s", c.name, p.source().Name)
		}
	}
}

func TestThePlanSaysHowLongZeroesTake(t *testing.T) {
	p := planOf(t, 2, "192.0.2.")
	for _, m := range p.members {
		m.Disk.Size, m.ZeroesAtOnce = 720e9, m.Name == "a"
	}
	var said strings.Builder
	p.showZeroes(&said)
	if want := "/dev/sdb of b may have to write each of its zeroes. That takes 1h0m0s at 200 MB/s. With --keep-data a"; !strings.HasPrefix(said.String(), want) {
		t.Errorf("the plan says %q, want %q", said.String(), want)
	}
}

func TestInitWritesTheOptionsOfTheCommandLine(t *testing.T) {
	spec := &provision.Spec{Resource: "v"}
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
