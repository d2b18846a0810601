package sim

import "testing"

// TestCrashImages attaches what power cuts may leave of meta data.
//
//urbd:long
func TestCrashImages(t *testing.T) {
	var total CrashReport
	for seed := uint64(1); total.Images < 5000; seed++ {
		r, fail := CrashImages(seed, 400, nil)
		if fail != nil {
			t.Fatalf("seed %d: %v", seed, fail)
		}
		total.Add(r)
	}
	t.Log(total)
}
