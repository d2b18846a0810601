package uuid9

import "testing"

func TestStoredDescentKeepsAllAncestors(t *testing.T) {
	s := &Said{Current: 0x1000, Bitmaps: [Nodes]uint64{0: Unknown, 3: 0x2000, 31: 0x4000}, History: [Nodes]uint64{0: 0x2000, 31: 0x3000}}
	got, err := DecodeDescent(EncodeDescent(s))
	if err != nil || got.Current != s.Current || !got.Stems(0x2000) || !got.Stems(0x3000) || !got.Stems(0x4000) || got.Stems(0x5000) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := DecodeDescent(EncodeDescent(nil)); got != nil || err != nil {
		t.Errorf("no generation: got %+v, %v", got, err)
	}
	for _, size := range []int{8, 8*(1+Nodes) + 1, 8 * (2 + 2*Nodes)} {
		if got, err := DecodeDescent(make([]byte, size)); got != nil || err == nil {
			t.Errorf("%d bytes: got %+v, %v", size, got, err)
		}
	}
}
