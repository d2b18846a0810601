// Package lasthandlers remembers the handlers that a resource had in its last good configuration.
//
// The daemon runs urbdadm for each handler, and urbdadm reads the configuration anew each time. Without
// this note, a typo in any file or a new host name would make every handler fail, and so stop every resync.
// The notes are in the run directory, because they are about resources that are up.
package lasthandlers

import (
	"errors"
	"os"
	"strings"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/textfile"
)

// NotRun is the line with which urbdadm ends when it cannot tell which handler to run. The daemon looks for
// it, because a handler may end with any exit code that urbdadm uses. The two programs may be of different releases, so
// this line is a part of their protocol, and must not be reworded.
const NotRun = "The handler was not run."

// Note is what is remembered of one resource.
type Note struct {
	Programs map[string]string `json:"Programs"` // The command line of each configured handler, by its name.
	Env      []string          `json:"Env"`      // What the configuration adds to the environment of a handler.
	Stacked  bool              `json:"Stacked"`  // The resource is stacked on another one.

	// Mentions has the files that could give the resource a handler, and says how often each of them named
	// each handler.
	Mentions map[string]map[string]int `json:"Mentions"`
}

func fileOf(runDir, resource string) string {
	return statefile.Handlers.Path(runDir, resource)
}

// noteFile is private, because a handler's command line may hold a password.
var noteFile = stored.Kind{Limit: stored.LargeLimit, IsPrivate: true, IsVolatile: true, Next: "Run 'urbdadm adjust' for the resource, which writes the file again"}

// Read returns the note of a resource, or nil if there is none that can be used.
func Read(runDir, resource string) *Note {
	var n Note
	if noteFile.Read(fileOf(runDir, resource), &n) != nil {
		return nil
	}
	return &n
}

// Check returns the error of reading the note of a resource.
func Check(runDir, resource string) error { return noteFile.Read(fileOf(runDir, resource), &Note{}) }

// Write replaces the note of a resource. If that fails it removes the old note, which is out of date.
func (n *Note) Write(runDir, resource string) error {
	file := fileOf(runDir, resource)
	text, err := noteFile.Encode(n)
	if err == nil && !noteFile.Has(file, text) {
		err = noteFile.WriteBytes(file, text)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

// Remove deletes the note of a resource that has been taken down. A note that is left does no harm, because the next
// "up" replaces it.
func Remove(runDir, resource string) { _ = os.Remove(fileOf(runDir, resource)) }

// CountMentions returns how often a file of the configuration names each of the handlers outside its comments.
// The file need not be valid.
func CountMentions(file []byte, handlers []string) map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(string(textfile.Decode(file))) {
		if before, _, _ := strings.Cut(line, "#"); !strings.Contains(before, `"`) { // In a string, # begins no comment.
			line = before
		}
		for _, name := range handlers {
			if n := strings.Count(line, name); n > 0 {
				counts[name] += n
			}
		}
	}
	return counts
}

// FileThatAdds returns a file that names a handler more often than it did when the note was made, or "". The
// edit that has broken the configuration may be the one that was meant to add this handler.
func (n *Note) FileThatAdds(handler string, read func(file string) []byte) string {
	for file, before := range n.Mentions {
		if CountMentions(read(file), []string{handler})[handler] > before[handler] {
			return file
		}
	}
	return ""
}
