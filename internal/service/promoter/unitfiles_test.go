package promoter

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func TestOnlyOwnUnitFilesAreRemoved(t *testing.T) {
	unitDir = t.TempDir()
	service := func(dir string) *servicefile.Service {
		return &servicefile.Service{Mounts: []servicefile.Mount{{Dir: dir}}, Units: []string{"app.service"}}
	}
	write := func(resource string, s *servicefile.Service) error {
		return writeUnitFiles(resource, unitFiles(resource, s, nil))
	}
	theirs := filepath.Join(unitDir, "app.service.d", "override.conf")
	for _, err := range []error{atomicfile.Publish(theirs, nil), write("db2", service("/srv/other")),
		write("db", service("/srv/old")), write("db", service("/srv/new"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(filepath.Join(unitDir, "srv-old.mount")); err == nil || !HasUnitFiles("db", service("/srv/new")) {
		t.Error("a change has not replaced the files")
	}
	if err := write("db", nil); err != nil || HasUnitFiles("db", service("/srv/new")) {
		t.Errorf("the files are not removed: %v", err)
	}
	if _, err := os.Stat(theirs); err != nil || !HasUnitFiles("db2", service("/srv/other")) {
		t.Errorf("the files of others are gone: %v", err)
	}
}
