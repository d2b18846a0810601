package confedit

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
)

// Each text has the hosts a and b, with the disk /dev/x.
var styles = map[string]string{
	"as init writes": `# head 1
resource "r" {
	options {
		auto-promote no; # note 2
	}
	on "a" {
		node-id 0;
		address 10.0.0.1:7789;
		volume 0 {
			device minor 1;
			disk "/dev/x";
			meta-disk internal;
		}
	} # note 3
	on "b" {
		node-id 1;
		address 10.0.0.2:7789;
		volume 0 {
			device minor 1;
			disk "/dev/x";
			meta-disk internal;
		}
	}
	connection-mesh { hosts "a" "b"; } # note 4
}
`,
	"shared disk, no ids, no mesh": `global { usage-count no; } # head 1
skip { resource r { on "} a" { } } }
resource r { # note 2 }{ "
    net { shared-secret "a;#}\"b"; }
    device minor 1;  disk /dev/x;  meta-disk internal;
    disk { c-max-rate 200M; }
    on A { address 10.0.0.1:7789; } # note 3
    on b { address 10.0.0.2:7789; }
}
resource other { device minor 2; disk /dev/y; meta-disk internal; on a { address 10.0.0.1:1; } on b { address 10.0.0.2:1; } } # note 4`,
	"shared volume": `# head 1
resource r {
  template-file "common.conf";
  volume 7 { device /dev/drbd1; disk /dev/x; meta-disk /dev/meta; } # note 2
  on a { node-id 0; address ipv6 [2001:db8::1]:7789; }
  # note 3
  on b
  {
    node-id 1; address ipv6 [2001:db8::2]:7789;
    volume 7 { disk { al-extents 1237; } flexible-meta-disk internal; }
  }
  connection-mesh {
    hosts a # note 4
          b;
    net { protocol C; }
  }
}
`,
	"one line": `# head 1 # note 2 # note 3
resource r{on a{node-id 0;address 10.0.0.1:7789;device minor 1;disk /dev/x;meta-disk internal;}on b{node-id 1;address 10.0.0.2:7789;device minor 1;disk /dev/x;meta-disk internal;}} # note 4`,
}

// savings are the ways in which editors save a text.
var savings = map[string]func(string) string{
	"LF":   func(s string) string { return s },
	"CRLF": func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
	"CR":   func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
}

func hostsOf(t *testing.T, f File) (hosts []Host) {
	t.Helper()
	r, err := f.decode().meaning()
	if err != nil {
		t.Fatalf("%v\n%s", err, f.Text)
	}
	for _, h := range r.Hosts {
		hosts = append(hosts, HostOf(h))
	}
	return hosts
}

func newHost(id int, disk string) Host {
	return Host{Name: fmt.Sprintf("%c", 'a'+id), ID: id, Disk: disk, Address: config.Address{Family: "ipv4", Addr: fmt.Sprint("10.0.0.", id+1), Port: 7789}}
}

// WithHosts has the parser check what each edit means. This test checks that no edit is refused, and that the user's text stays.
func TestWithHosts_AnyChanges(t *testing.T) {
	for style, text := range styles {
		for saving, save := range savings {
			for seed := range uint64(20) {
				r, f := rand.New(rand.NewPCG(seed, 0)), File{save(text), "r"}
				for range 8 {
					var hosts []Host
					for _, id := range r.Perm(5)[:1+r.IntN(4)] {
						h := newHost(id, []string{"", "/dev/x", "/dev/disk/by-path/pci-0:1 #;"}[r.IntN(3)])
						if h.Disk != "" {
							h.MetaDisk = []string{"", "/dev/meta"}[r.IntN(2)]
						}
						hosts = append(hosts, h)
					}
					next, err := f.WithHosts(hosts)
					if err != nil {
						t.Fatalf("%s, %s, seed %d: %v\n%+v\n%s\n%s", style, saving, seed, err, hosts, f.Text, next.Text)
					}
					f = next
				}
				for _, kept := range []string{"# head 1", "# note 2", "# note 3", "# note 4"} {
					if strings.Count(f.Text, kept) != 1 {
						t.Fatalf("%s, %s, seed %d: %q is lost:\n%s", style, saving, seed, kept, f.Text)
					}
				}
				if plain := strings.ReplaceAll(strings.TrimPrefix(f.Text, "\ufeff"), newline(f.Text), "\n"); save(plain) != f.Text {
					t.Fatalf("%s, %s, seed %d: the line ends are mixed: %q", style, saving, seed, f.Text)
				}
			}
		}
	}
}

func TestWithHosts_ThereAndBack(t *testing.T) {
	for saving, save := range savings {
		f := File{save(styles["as init writes"]), "r"}
		before := hostsOf(t, f)
		there, err := f.WithHosts([]Host{before[0], newHost(1, ""), newHost(2, "/dev/y")})
		want := strings.NewReplacer(`			disk "/dev/x";
			meta-disk internal;
		}
	}
`, `			disk none;
		}
	}
	on "c" {
		node-id 2;
		address 10.0.0.3:7789;
		volume 0 {
			device minor 1;
			disk "/dev/y";
			meta-disk internal;
		}
	}
`, `"a" "b";`, `"a" "b" "c";`).Replace(styles["as init writes"])
		if err != nil || there.Text != save(want) {
			t.Errorf("%s: %v\n%s", saving, err, there.Text)
		}
		if back, err := there.WithHosts(before); err != nil || back != f {
			t.Errorf("%s, back: %v\n%s", saving, err, back.Text)
		}
	}
}

func TestWithHosts_Refusals(t *testing.T) {
	const mesh = `connection-mesh { hosts "a" "b"; }`
	for _, c := range [][3]string{
		{mesh, "connection { host a; host b; }", "connection sections"},
		{"\t\tvolume 0 {", "volume 1 { device minor 2; disk none; } volume 0 {", "several volumes"},
		{`on "b"`, `on "b" "z"`, "several names"},
		{"meta-disk internal", "meta-disk /dev/m[1]", "numbered place"},
		{`resource "r"`, `resource "R"`, "was not found"},
	} {
		f := File{strings.ReplaceAll(styles["as init writes"], c[0], c[1]), "r"}
		if _, err := f.WithHosts([]Host{newHost(0, "/dev/x"), newHost(1, "/dev/x"), newHost(2, "")}); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%s: %v, want %q", c[1], err, c[2])
		}
	}
}

func TestWithOptions(t *testing.T) {
	drop, add := []string{"# pair", "auto-promote no;"}, []string{"# three", "quorum majority;", "on-no-quorum suspend-io;"}
	const hosts = "\ton a { address 10.0.0.1:1; device minor 1; }\n\ton b { address 10.0.0.2:1; device minor 1; }\n"
	for before, after := range map[string]string{
		"\toptions {\n\t\t# pair\n\t\tauto-promote no;\n\t}\n" + hosts:    "\toptions {\n\t\t# three\n\t\tquorum majority;\n\t\ton-no-quorum suspend-io;\n\t}\n" + hosts,
		"\toptions { auto-promote no; on-no-quorum io-error; }\n" + hosts: "\toptions { auto-promote no; on-no-quorum io-error; quorum majority; }\n" + hosts,
		hosts: hosts + "\toptions {\n\t\t# three\n\t\tquorum majority;\n\t\ton-no-quorum suspend-io;\n\t}\n",
	} {
		got, err := File{"resource r {\n" + before + "}", "r"}.WithOptions(drop, add)
		if want := "resource r {\n" + after + "}"; err != nil || got.Text != want {
			t.Errorf("%v\n%s\nwant:\n%s", err, got.Text, want)
		}
	}
}

func TestCopyInto(t *testing.T) {
	const alone, shared = "# mine\nresource r {\n1\n}\n", "resource o { }\r\nresource r { 2 } # theirs\r\n"
	for _, c := range [][3]string{
		{alone, "", alone},
		{alone, "# old\nresource r { }", alone},
		{alone, shared, "resource o { }\r\nresource r {\r\n1\r\n} # theirs\r\n"},
		{shared, "", "resource r { 2 }\r\n"},
		{shared, alone, "# mine\nresource r { 2 }\n"},
		{alone, "resource o { }", ""},
	} {
		if got, err := (File{c[0], "r"}).CopyInto(c[1]); got != c[2] || (err != nil) != (c[2] == "") {
			t.Errorf("%q into %q: %q, %v", c[0], c[1], got, err)
		}
	}
}

// inUTF16 saves a text of ASCII as Windows does.
func inUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

func TestEditsKeepTheEncoding(t *testing.T) {
	clean := File{styles["shared disk, no ids, no mesh"], "r"}
	edits := map[string]func(File) (string, error){
		"Without":  File.Without,
		"CopyInto": func(f File) (string, error) { return File{"resource r { }", "r"}.CopyInto(f.Text) },
		"WithHosts": func(f File) (string, error) {
			f, err := f.WithHosts(append(hostsOf(t, f), newHost(2, "/dev/y")))
			return f.Text, err
		},
		"WithOptions": func(f File) (string, error) {
			f, err := f.WithOptions(nil, []string{"quorum off;"})
			return f.Text, err
		},
		"WithNetOptions": func(f File) (string, error) {
			f, err := f.WithNetOptions([]string{"protocol C;"})
			return f.Text, err
		},
	}
	inLatin1 := strings.NewReplacer("head", "t\xeate", `"a;`, "\"\xe4;").Replace
	for name, edit := range edits {
		want, err := edit(clean)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, save := range []func(string) string{inUTF16, inLatin1, func(text string) string { return "\ufeff" + inLatin1(text) }} {
			if got, err := edit(File{save(clean.Text), "r"}); got != save(want) || err != nil {
				t.Errorf("%s: %v\n got %q\nwant %q", name, err, got, save(want))
			}
		}
	}
	if _, err := (File{inLatin1(clean.Text), "r"}).CopyInto(inUTF16(clean.Text)); err == nil || !strings.Contains(err.Error(), "UTF-16") {
		t.Errorf("a secret in Latin-1 into a file in UTF-16: %v", err)
	}
	odd := File{strings.Replace(clean.Text, "/dev/x", "\"/dev/\xe4\"", 1), "r"}
	if _, err := edits["WithHosts"](odd); err == nil || !strings.Contains(err.Error(), "not UTF-8") {
		t.Errorf("with a disk in Latin-1: %v", err)
	}
}

// FuzzWithHosts demands that any text is edited or refused.
func FuzzWithHosts(f *testing.F) {
	for _, text := range styles {
		f.Add(text)
	}
	f.Add("resource r { }")
	f.Fuzz(func(t *testing.T, text string) {
		if next, err := (File{text, "r"}).WithHosts([]Host{newHost(0, ""), newHost(2, "/dev/y"), newHost(3, "/dev/x")}); err == nil && len(hostsOf(t, next)) != 3 {
			t.Errorf("the result is:\n%s", next.Text)
		}
	})
}
