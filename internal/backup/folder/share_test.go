package folder

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"github.com/urbd/urbd/internal/backup/model"
)

// These are what a client of a share sees of a catalog that another client replaces twice in a row.
func TestShare_ReplacedFileIsReadAgain(t *testing.T) {
	for _, seen := range []error{syscall.ESTALE, fs.ErrNotExist, refuseCatalog(errors.New("its checksum is wrong"))} {
		reads := 0
		err := retryWhileReplaced(func() error {
			reads++
			if reads <= 2 {
				return seen
			}
			return nil
		})
		if lasting := retryWhileReplaced(func() error { return seen }); err != nil || lasting != seen {
			t.Errorf("%v: it gives %v if it passes, and %v if it lasts", seen, err, lasting)
		}
	}
}

func TestShare_RemovedBackupIsNoDamage(t *testing.T) {
	l := newLab(t, model.Retention{Last: 1})
	l.backUp(1, 0, 9)
	r, err := NewReader(l.dir, "")
	l.must(err)
	defer r.Close()
	r.heads.close() // The sender does not see these locks.
	l.backUp(2, 3, 9)
	if err := r.Check(t.Context(), noProgress); err == nil || errors.Is(err, model.ErrDamaged) {
		t.Errorf("the check gives %v", err)
	}
	l.expect(2)
}
