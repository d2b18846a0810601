package control

import "testing"

// The daemon makes paths of a resource's name, so the name must be one step down from a folder.
func TestNamesOfFoldersAreNoResources(t *testing.T) {
	for name, valid := range map[string]bool{".": false, "..": false, "a/b": false, "../a": false, "": false, "a\x00": false, "...": true, ".a": true, "a.": true} {
		if why := badResourceName(name); (why == "") != valid {
			t.Errorf("%q: %q", name, why)
		}
	}
}
