package uuid9

import "testing"

// Node 0 begins many generations. Node 1 follows each of them, and node 2 is lost when it has followed a few.
func TestHistoryKeepsWhatAnAbsentDiskMayHave(t *testing.T) {
	for followed := range mayHaveFollowed + 1 {
		table := Table{Current: 0x1000}
		for n := range table.Peers {
			table.Peers[n].Slot = -1
		}
		table.Peers[1].Slot, table.Peers[2].Slot = 0, 1
		absent, parent := table.ancestry(), table.Current
		for i := range 200 {
			parent = table.Current
			table.Advance(Child(table.Current, 0, uint64(i+1)<<32), nil, nil)
			table.setBitmap(1, 0, 0)
			if i < followed {
				absent = table.ancestry()
			}
			if relation := absent.RelationTo(table.ancestry()); i >= followed && relation != Older {
				t.Fatalf("a disk that followed %d generations has kin %d after %d of them", followed, relation, i+1)
			}
		}
		if !same(table.History[0], parent) {
			t.Errorf("the history begins with %X, and not with the last generation %X", table.History[0], parent)
		}
	}
}

func TestRememberIgnoresAnotherGeneration(t *testing.T) {
	table := Table{Current: 0x1000}
	for i := range table.History {
		table.History[i] = 0x2000 + 2*uint64(i)
	}
	peer := Ancestry{Current: 0x3000}
	peer.Bitmaps[5] = 0x4000
	if table.Remember(&peer) || table.had(0x4000) {
		t.Error("the ancestor of another generation was taken into the history")
	}
	peer.Current = table.Current
	if !table.Remember(&peer) || !table.had(0x4000) {
		t.Error("the ancestor that a peer of our generation names was not taken into the history")
	}
}
