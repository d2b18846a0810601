package auth

import (
	"maps"
	"slices"
	"testing"

	"github.com/urbd/urbd/control"
)

// The algorithms that the options accept are exactly those that are implemented.
func TestAlgorithmsOfOptions(t *testing.T) {
	accepted, have := slices.Sorted(slices.Values(control.KeyedDigests)), slices.Sorted(maps.Keys(algorithms))
	if !slices.Equal(accepted, have) {
		t.Errorf("options may name %v, there are %v", accepted, have)
	}
}
