package confedit

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestWithAddresses(t *testing.T) {
	const text = `resource r {
	device minor 1; disk /dev/sdb; meta-disk internal;
	on a { node-id 0; address 192.0.2.%d:7789; } # A comment.
	on b { node-id 1; address 192.0.2.%d:7790; }
	on c { node-id 2; address 192.0.2.3:7789; }
	connection-mesh { hosts a b c; }
}
`
	for _, c := range []struct{ a, b, want string }{
		{"192.0.2.1", "192.0.2.2", fmt.Sprintf(text, 1, 2)},
		{"192.0.2.9", "192.0.2.2", fmt.Sprintf(text, 9, 2)},
		{"192.0.2.2", "192.0.2.1", fmt.Sprintf(text, 2, 1)},
		{"192.0.2.3", "192.0.2.2", ""},
		{"2001:db8::1", "192.0.2.2", ""},
	} {
		got, err := File{fmt.Sprintf(text, 1, 2), "r"}.WithAddresses(map[string]netip.Addr{
			"a": netip.MustParseAddr(c.a), "b": netip.MustParseAddr(c.b), "stranger": netip.MustParseAddr("192.0.2.1")})
		if (err != nil) != (c.want == "") || err == nil && got.Text != c.want {
			t.Errorf("%s and %s give %v and\n%s", c.a, c.b, err, got.Text)
		}
	}
}
