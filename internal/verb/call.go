package verb

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/jsonform"
)

// Call is one run of a verb.
type Call struct {
	Tool
	Options

	Verb       *Verb
	Program    string   // As messages call it.
	Setup      string   // The path of urbdsetup.
	ConfigFile string   // That of --config-file.
	Words      []string // The arguments that are no options.
	DryRun     bool
	IsVerbose  bool
	In         io.Reader
	Out, Err   io.Writer
}

// NamedResources returns the resources that the words name, or nil if all are meant.
func (c *Call) NamedResources() (names []string) {
	if slices.Contains(c.Words, "all") {
		return nil
	}
	for _, word := range c.Words {
		if name := ResourceOf(word); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// ResourceOf cuts the connection and the volume off an argument such as r0:beta/1.
func ResourceOf(word string) string {
	if end := strings.IndexAny(word, ":/"); end > 0 {
		return word[:end]
	}
	return word
}

// PrintJSON prints a value to standard output.
func (c *Call) PrintJSON(value any) {
	if err := jsonform.Write(c.Out, value, jsonform.Indented, jsontext.EscapeForHTML(false)); err != nil {
		fmt.Fprintf(c.Err, "%s: print JSON: %v\n", c.Program, err)
	}
}

// IsYes asks a question.
func (c *Call) IsYes(ctx context.Context, question string) bool {
	return terminal.IsYes(ctx, c.In, c.Err, question)
}

// JournalLog returns the log of a verb that a unit runs. The journal adds the time.
func (c *Call) JournalLog() zerolog.Logger {
	return zerolog.New(zerolog.SyncWriter(zerolog.ConsoleWriter{Out: c.Err, NoColor: true, PartsExclude: []string{zerolog.TimestampFieldName}}))
}

// Interruptible returns a context that ends with Ctrl-C, a shutdown, or the loss of the terminal.
func Interruptible() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
}
