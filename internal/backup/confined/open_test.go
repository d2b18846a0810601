package confined

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestMissingParentIsNamed(t *testing.T) {
	top := t.TempDir()
	for _, base := range []string{"", top} {
		for _, mayCreate := range []bool{false, true} {
			_, err := OpenDir(base, top+"/bk/shop", mayCreate)
			if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrNotMade) || !strings.Contains(err.Error(), "the parent folder "+top+"/bk is missing") {
				t.Errorf("with the base %q and mayCreate %v: %v", base, mayCreate, err)
			}
		}
	}
}
