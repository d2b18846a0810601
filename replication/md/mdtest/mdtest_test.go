package mdtest

import "testing"

//urbd:long
func TestImagesHaveTheirHashes(t *testing.T) {
	for _, name := range Names {
		if p := load(t, name); p.image.Hash() != p.hash {
			t.Errorf("%s: hash %s, want %s", name, p.image.Hash(), p.hash)
		}
	}
}

func TestEqual(t *testing.T) {
	a, b := NewImage(3*pageSize), NewImage(3*pageSize)
	for _, value := range []byte{1, 0} {
		if _, err := a.WriteAt([]byte{value}, pageSize+7); err != nil {
			t.Fatal(err)
		}
		if want := value == 0; a.Equal(b) != want || b.Equal(a) != want {
			t.Errorf("with a byte of %d, equal: %v and %v", value, a.Equal(b), b.Equal(a))
		}
	}
	if a.Equal(NewImage(2 * pageSize)) {
		t.Error("images of two sizes are equal")
	}
}
