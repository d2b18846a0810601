// Package servicefile has the files of a resource's service, which "urbdadm service" sets up.
//
//	/etc/urbd.d/NAME.service.json        Service: what runs on the Primary. It is the same on all nodes, and only root reads it.
//	/run/urbd/service/NAME/status.json   Status: what this node's promoter does, for health and the metrics.
//	/run/urbd/service/NAME/move.json     Move: where "urbdadm move" wants the service, while that command runs.
//	/var/lib/urbd/service-history/NAME.json   History: where the service has run, and why it has left.
//
// The service has a file of its own, so that DRBD's tools can still read the resource.
package servicefile

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// Dir has the files of the services, and RunDir has a folder for each promoter. Only tests change them.
var (
	Dir    = folders.Etc
	RunDir = statefile.Promoter.Folder(folders.Run)
)

// Path returns where the service of a resource is defined.
func Path(resource string) string { return statefile.Service.Path(Dir, resource) }

// Exists reports whether the resource has a service on this node. A file that cannot be examined counts as one.
func Exists(resource string) bool {
	_, err := os.Lstat(Path(resource))
	return !errors.Is(err, fs.ErrNotExist)
}

// Resources returns the names of the resources that have a service on this node.
func Resources() (names []string) {
	for _, f := range statefile.Service.Find(Dir, "") {
		names = append(names, f.Resource)
	}
	return names
}

// serviceFile is readable only by root, because the command of --check may hold a password.
var serviceFile = stored.Kind{IsIndented: true, IsPrivate: true,
	Next: "Repeat 'urbdadm service' with all its options. If you have edited the file on purpose, correct it and remove its key \"checksum\""}

// checkMark is a suffix that release 0.5 appended to the stored mode, as in "run-with-check", if the service had a
// --check command.
const checkMark = "-with-check"

// Read returns the service of a resource, or nil if it has none. It validates the file with Service.Check.
func Read(resource string) (*Service, error) {
	s, err := read[Service](serviceFile, Path(resource))
	if s != nil {
		mode, isMarked := strings.CutSuffix(string(s.Mode), checkMark)
		s.Mode = Mode(mode)
		if isMarked && s.CheckCommand == "" {
			return nil, serviceFile.Refuse(Path(resource), errors.New("its mode speaks of a check, and it has none: add the key \"check\", or shorten the mode"))
		}
		if err := s.Check(); err != nil {
			return nil, serviceFile.Refuse(Path(resource), err)
		}
	}
	return s, err
}

// Write replaces the service of a resource, and makes the new file stable.
func Write(resource string, s *Service) error {
	if err := atomicfile.MakeDir(Dir); err != nil { // The folder is not private, because it has the configuration too.
		return err
	}
	return serviceFile.Write(Path(resource), s)
}

// MakePrivate makes a service file that release 0.5 has written readable only by root.
func MakePrivate(resource string) error {
	info, err := os.Stat(Path(resource))
	if err != nil || info.Mode()&0o077 == 0 {
		return err
	}
	return os.Chmod(Path(resource), 0o600)
}

// read returns nil if there is no such file.
func read[T any](kind stored.Kind, path string) (*T, error) {
	value := new(T)
	if err := kind.Read(path, value); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return value, nil
}
