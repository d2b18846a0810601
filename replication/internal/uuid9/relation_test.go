package uuid9

import "testing"

// A torn superblock has the new generation, and the history from before it.
func TestRelationOfAGenerationThatHasLostItsParent(t *testing.T) {
	grandparent := &Ancestry{Current: 0x1111_2222_3333_4444}
	parent := grandparent.Then(Child(grandparent.Current, 0, 0x5555<<48))
	torn := grandparent.Then(Child(parent.Current, 31, 0x6666<<48))
	for _, c := range []struct {
		name string
		said *Ancestry
		want Relation
	}{
		{"the torn disk", torn, Newer},
		{"a generation later", torn.Then(Child(torn.Current, 2, 0x7777<<48)), Newer},
		{"a sibling", grandparent.Then(Child(grandparent.Current, 1, 0x8888<<48)), Forked},
	} {
		if got, back := c.said.RelationTo(parent), parent.RelationTo(c.said); got != c.want || back != c.want.Mirror() {
			t.Errorf("%s: kin %d, and %d from the other side, want %d", c.name, got, back, c.want)
		}
	}
}
