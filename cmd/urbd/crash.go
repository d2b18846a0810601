package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/stored"
)

// reportCrashes makes the Go runtime write a report into the run directory if the runtime ends this process, after an
// unhandled panic, a fault or a fatal error. It reports whether the previous daemon left such a report.
//
// After a crash, the requests that were in flight are suspected of having caused it (engine.RequestJournal). A daemon
// that left no report was killed from outside or ended as planned, so its requests are not suspected.
func reportCrashes(runDir string, log zerolog.Logger) (crashed bool) {
	path := filepath.Join(runDir, "crash")
	if text := beginningOf(path); len(text) > 0 {
		why, _, _ := bytes.Cut(text, []byte("\n"))
		last := path + ".last"
		log.Error().Bytes("why", why).Str("report", last).Msg("the last daemon crashed")
		if err := os.Rename(path, last); err != nil {
			log.Warn().Err(err).Msg("crash report")
		}
		crashed = true
	}
	err := os.MkdirAll(runDir, 0o755)
	if err == nil {
		err = crashOutput(path)
	}
	if err != nil {
		log.Warn().Err(err).Msg("a crash will leave no report")
	}
	return crashed
}

// crashFile opens the report with the checks of package stored. Next is the advice in the error for a refused file.
var crashFile = stored.Kind{Next: "Remove it"}

// beginningOf returns the first bytes of a report, which may be very long.
func beginningOf(path string) []byte {
	f, err := crashFile.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 4096)) // After an error, the part that was read is enough.
	return text
}

func crashOutput(path string) error {
	f, err := crashFile.Open(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close() // The runtime has duplicated the descriptor.
	return debug.SetCrashOutput(f, debug.CrashOptions{})
}
