package uuid9

import "testing"

func TestStoredAncestryKeepsAllAncestors(t *testing.T) {
	s := &Ancestry{Current: 0x1000, Bitmaps: [Nodes]uint64{0: Unknown, 3: 0x2000, 31: 0x4000}, History: [Nodes]uint64{0: 0x2000, 31: 0x3000}}
	got, err := DecodeAncestry(EncodeAncestry(s))
	if err != nil || got.Current != s.Current || !got.DescendsFrom(0x2000) || !got.DescendsFrom(0x3000) || !got.DescendsFrom(0x4000) || got.DescendsFrom(0x5000) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := DecodeAncestry(EncodeAncestry(nil)); got != nil || err != nil {
		t.Errorf("no generation: got %+v, %v", got, err)
	}
	for _, size := range []int{8, 8*(1+Nodes) + 1, 8 * (2 + 2*Nodes)} {
		if got, err := DecodeAncestry(make([]byte, size)); got != nil || err == nil {
			t.Errorf("%d bytes: got %+v, %v", size, got, err)
		}
	}
}
