package config

import "testing"

func TestWrittenBitmapOptionWinsForPeerWithoutDisk(t *testing.T) {
	for written, want := range map[string]string{"": "bitmap=no", "bitmap no;": "bitmap=no", "bitmap yes;": "bitmap=yes"} {
		res := resolve(t, `resource r {
			device minor 4; meta-disk internal;
			on a { node-id 0; disk /dev/vg/r; address 192.0.2.1:7700; }
			on b { node-id 1; disk none; address 192.0.2.2:7700; }
			connection { host a; host b; disk { `+written+` } }
		}`).Find("r")
		a := res.Host("a", noLocal)
		c := res.ConnectionsOf(a)[0]
		if got := words(c.peer[c.Side(a)][0]); got != want {
			t.Errorf("%q gives %q", written, got)
		}
	}
}
