package sim

import (
	"reflect"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
)

// A field that is added to an effect has to get into the digest, or into the list of what the digest leaves out.
func TestDigestCoversEveryEffect(t *testing.T) {
	leftOut := []string{
		"Conn.Why", "Reply.Text", "Trace.Why", // They are texts for people.
		"Trace.Cause",       // It explains a change, as Trace.Why does, and the change itself is in the digest.
		"Send.Packet",       // Node.send adds its bytes.
		"States",            // They only repeat the trace for listeners, and runs leave them off.
		"Answers", "Coming", // Only a Guard hears them, and what it makes of them is in the later effects.
		// Only the daemon's zeroing of new room heeds these, and the simulator does not play that.
		"Resize.HasGrown", "Resize.Zeroes", "Resize.KeepsData", "Resize.AssumesClean",
	}
	var fx replication.Effects
	sum := func() (d digest) {
		d.effects(1, 0, &fx)
		return d
	}
	var vary func(name string, v reflect.Value)
	vary = func(name string, v reflect.Value) {
		if slices.Contains(leftOut, name) {
			return
		}
		before := sum()
		switch {
		case v.Kind() == reflect.Struct:
			for i := range v.NumField() {
				vary(name+"."+v.Type().Field(i).Name, v.Field(i))
			}
			return
		case v.Kind() == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			vary(name, v.Index(0))
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			vary(name, v.Elem())
		case v.Kind() == reflect.Array:
			vary(name, v.Index(0))
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		case v.Kind() == reflect.String:
			v.SetString("x")
		case v.CanInt():
			v.SetInt(1)
		default:
			v.SetUint(1)
		}
		if sum() == before {
			t.Errorf("the digest does not depend on %s", name)
		}
	}
	all := reflect.ValueOf(&fx).Elem()
	for i := range all.NumField() {
		vary(all.Type().Field(i).Name, all.Field(i))
	}
}

// playPinned is play for a scenario that no run reaches. Like the fixed runs, it has to keep its digest unless a
// change is meant to alter what the cores do.
func playPinned(t *testing.T, want digest, n int, story func(*stage), setups ...setup) {
	t.Helper()
	var got digest
	playWithoutRecovery(t, n, func(s *stage) {
		story(s)
		s.endFaults()
		got.add(uint64(s.digest))
	}, setups...)
	if hasFixedSeeds := *clusterSeed == 0 && *clusterSeeds == 0; hasFixedSeeds && got != want {
		t.Errorf("the digest is %#016x, want %#016x", uint64(got), uint64(want))
	}
}
