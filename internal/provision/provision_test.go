package provision

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
)

const mib = 1 << 20

func expectError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

func TestParseSpec(t *testing.T) {
	for line, want := range map[string]string{
		"demo|a:/dev/x|root@b.example:/dev/disk/by-path/pci-0000:00:1f.2|fd00::1:none": "",
		"demo|a:/dev/x":                     "at least two nodes",
		"demo|a:/dev/x|b:none":              "need a disk",
		"demo|a:/dev/x|a:/dev/y":            "named twice",
		"demo|a:/dev/x|b:sdb":               "neither",
		"demo|a:/dev/x|-oOption=x:/dev/x":   "no host name",
		"demo|a:/dev/x|b;true:/dev/x":       "no host name",
		"demo|a:/dev/x|$(true)@b:/dev/x":    "no host name",
		"demo|a:/dev/x|b:/dev/x\"; disk \"": "cannot be written",
		"demo|a:/dev/x|b:/dev/x\ny":         "cannot be written",
		"../demo|a:/dev/x|b:/dev/x":         "cannot be the name",
		"all|a:/dev/x|b:/dev/x":             "cannot be the name",
	} {
		_, err := ParseSpec(strings.Split(line, "|"))
		expectError(t, line, err, want)
	}
}

// planOf returns the plan for nodes a, b, ... with empty disks of 1 GiB.
func planOf(t *testing.T, nodes int, address string) *plan {
	t.Helper()
	args := []string{"disk"} // The name is a keyword of the configuration.
	for i := range nodes {
		args = append(args, fmt.Sprintf("%c:/dev/sdb", 'a'+i))
	}
	spec, err := ParseSpec(args)
	if err != nil {
		t.Fatal(err)
	}
	var members []*member
	for i, n := range spec.Nodes {
		addr := netip.MustParseAddr(fmt.Sprint(address, i+1))
		members = append(members, &member{node: n, ask: func(request) (*reply, error) { return &reply{}, nil },
			survey: &survey{Name: n.Host, Address: addr, Addresses: []netip.Addr{addr}, Disk: &diskFacts{Size: 1024 * mib}}})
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
	external := func(m *member, size uint64) { m.node.MetaDisk, m.MetaDisk = "/dev/sdc", &diskFacts{Size: size} }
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
		if keeper := p.spec.keeper(); err == nil && keeper != nil && p.source().node != keeper {
			t.Errorf("%s: the data come from %s", c.name, p.source().Name)
		}
	}
}

func TestExamine(t *testing.T) {
	const size = 64 * mib
	shape := md.DefaultShape(md.Internal, size, 3)
	for _, at := range []int64{0, 128 << 10, 30 * mib, size - 1} {
		disk := mdtest.NewImage(size)
		if _, err := disk.WriteAt([]byte{1}, at); err != nil {
			t.Fatal(err)
		}
		if facts, err := examine(disk, size, &shape, false); err != nil || facts.Content == "" {
			t.Errorf("a byte at %d: %+v, %v", at, facts, err)
		}
	}
	disk := mdtest.NewImage(size)
	if err := createMeta(disk, shape, 77, &sumsWish{}, spareRoom{}); err != nil {
		t.Fatal(err)
	}
	if facts, err := examine(disk, size, &shape, true); err != nil || *facts != (diskFacts{Size: size, HasMeta: true, Stamp: 77}) {
		t.Errorf("the meta data of an earlier run: %+v, %v", facts, err)
	}
	if facts, err := examine(disk, size, nil, true); err != nil || !facts.HasMeta || facts.Stamp != 0 {
		t.Errorf("internal meta data where external ones are asked for: %+v, %v", facts, err)
	}
}

func TestPlaceFor(t *testing.T) {
	for text, want := range map[string]string{
		`include "drbd.d/global_common.conf";` + "\n" + `include "drbd.d/*.res";`: "/etc/drbd.d/r.res ",
		`include "/etc/urbd.d/*.res";`:                                            "/etc/urbd.d/r.res ",
		`# include "/etc/urbd.d/*.res";`:                                          `/etc/urbd.d/r.res include "/etc/urbd.d/r.res";`,
	} {
		if file, include := placeFor("r", "/etc/drbd.conf", []byte(text)); file+" "+include != want {
			t.Errorf("%s: %s %s", text, file, include)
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
