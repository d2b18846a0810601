package confedit

import (
	"strings"
	"testing"
)

func TestWithWitness(t *testing.T) {
	for name, text := range map[string]string{
		"in the style of 8.4": `resource r { device /dev/drbd3; disk /dev/sdb; meta-disk internal;
	on a { address 10.0.0.1:7000; } # first
	on b { address 10.0.0.2:7001; }
}`,
		"two volumes and IPv6": `resource r {
  volume 0 { device minor 1; disk /dev/sdb; meta-disk internal; }
  volume 4 { device minor 2; disk /dev/sdc; meta-disk internal; }
  on a { node-id 0; address ipv6 [fd00::1]:7000; }
  on b { node-id 1; address ipv6 [fd00::2]:7000; }
  connection { host a; host b; net { ping-int 3; } }
}`,
		"one line": `resource r { on a { node-id 0; device minor 1; disk /dev/a; meta-disk internal; address 10.0.0.1:7000; } ` +
			`on b { node-id 1; device minor 1; disk /dev/b; meta-disk internal; address 10.0.0.2:7000; } connection-mesh { hosts a b; } }`,
	} {
		t.Run(name, func(t *testing.T) {
			with := func(f File, w *Witness, connections int) File {
				t.Helper()
				f, err := f.WithWitness(w)
				if err != nil {
					t.Fatal(err)
				}
				r, err := f.decode().meaning()
				if err != nil || !WitnessOf(r).Is(w) || len(r.Connections) != connections {
					t.Fatalf("%v:\n%s", err, f.Text)
				}
				return f
			}
			f := with(File{text, "r"}, &Witness{Name: "witness", ID: 31, Address: "far:7788", Keys: map[string]string{"a": "k1", "b": "k2"}}, 3)

			f.Text = strings.Replace(f.Text, `"k1";`, `"k1"; ping-timeout 20;`, 1)
			r, _ := f.decode().meaning()
			next := WitnessOf(r)
			next.Address, next.Keys["a"] = "other:1", "k3"
			if f = with(f, next, 3); !strings.Contains(f.Text, "ping-timeout 20;") {
				t.Errorf("an option of the link is lost:\n%s", f.Text)
			}
			if f = with(f, nil, 1); strings.Contains(f.Text, "witness") {
				t.Errorf("something is left:\n%s", f.Text)
			}
		})
	}
}
