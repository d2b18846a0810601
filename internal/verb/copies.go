package verb

import (
	"fmt"
	"io"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
)

// NoteCopy tells destroy of a file into which a command has written blocks of a resource. The file is worth more than
// the note, so a failure is only a warning.
func NoteCopy(stderr io.Writer, resource, path string) {
	if err := statefile.NoteCopy(folders.VarLib, resource, path); err != nil {
		terminal.Labelled(stderr, "warning", fmt.Sprintf("'urbdadm destroy' will not know of %s, so delete that file yourself: %v", path, err))
	}
}
