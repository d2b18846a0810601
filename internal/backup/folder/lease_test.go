package folder

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

func (l *lab) expectBusy(want bool) {
	l.Helper()
	if isBusy, err := l.do(model.Operation{}).IsBusy, l.try(1, 0, 1); isBusy != want || errors.Is(err, model.ErrBusy) != want || !want && err != nil {
		l.Fatalf("the folder is listed as busy: %v, want %v; a backup gives %v", isBusy, want, err)
	}
}

func (l *lab) age(name string) {
	l.must(os.Chtimes(l.path+"/"+name, time.Time{}, time.Now().Add(-leaseTerm-time.Second)))
}

// Only a file tells of a sender on another client of a share.
func TestSenderWhoseLocksAreNotSeen(t *testing.T) {
	t.Parallel()
	l := newLab(t, model.Retention{Last: 9})
	l.backUp(1, 0, 1)
	l.must(os.WriteFile(l.path+"/sender-far-A", nil, 0o600))
	l.expectBusy(true)
	l.age("sender-far-A")
	l.expectBusy(false)
}

func TestSenderWithoutProgressLosesTheFolder(t *testing.T) {
	t.Parallel()
	l := newLab(t, model.Retention{Last: 9})
	l.backUp(1, 0, 1)
	w := l.writer()
	l.must(errors.Join(w.Verify(t.Context(), noProgress), w.Begin(t.Context(), model.Request{Resource: "r0", Time: l.now, Volumes: []model.Volume{{Size: 4096}}}, noProgress)))
	_, err := w.BeginVolume()
	l.must(err)
	l.expectBusy(true)
	l.age(w.lease.name)
	l.expectBusy(false)
	if _, err := w.Commit(); !errors.Is(err, model.ErrBusy) {
		t.Errorf("the sender that wakes up gets %v", err)
	}
	if err := w.dir.Remove(layersDir); !errors.Is(err, model.ErrBusy) {
		t.Errorf("a change in the middle of a step gets %v", err)
	}
	l.must(w.Close())
	l.expect(1, 2)
	l.expectBusy(false)
}
