package frontend

import (
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/urbd/urbd/control/config/nbdconf"
)

// rights looks a device up in the file that says which volumes are sockets. listed is true if the
// file names it. The first line that fits counts, and only the options of that line are read, so
// that a mistake in another line does not keep this volume from coming up.
func (s *Sockets) rights(id int) (r nbdconf.Rights, listed bool, err error) {
	text, err := nbdconf.Read(s.confFile)
	if err != nil && !os.IsNotExist(err) {
		return r, false, fmt.Errorf("which volumes are NBD sockets: %w", err)
	}
	for i, words := range nbdconf.Lines(text) {
		if problem := nbdconf.LineProblem(words); problem != "" {
			s.warnOfLine(fmt.Sprintf("%s:%d: %s", s.confFile, i+1, problem))
		}
		if len(words) == 0 || !slices.ContainsFunc(s.volumes.Names(id), func(name string) bool {
			return nbdconf.Fits(words[0], name)
		}) {
			continue
		}
		r, err := nbdconf.ParseRights(words[1:])
		if err != nil {
			err = fmt.Errorf("%s:%d: %w", s.confFile, i+1, err)
		}
		return r, true, err
	}
	return nbdconf.UsualRights(), false, nil
}

// warnedLines has the warnings that this process has logged. The file is read for each volume, and each
// warning is to appear only once.
var warnedLines sync.Map

func (s *Sockets) warnOfLine(text string) {
	if _, before := warnedLines.LoadOrStore(text, true); !before {
		s.log.Warn().Msg(text)
	}
}
