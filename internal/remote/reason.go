package remote

import (
	"io"
	"slices"
	"strings"
	"sync"
	"unicode"
)

// stderrTail keeps the end of what ssh writes to its standard error. The reason of a failure stands there, behind the
// host's banner and behind warnings.
type stderrTail struct {
	next io.Writer // It may be nil.

	mu   sync.Mutex
	text []byte
}

const keptBytes = 2048

func (w *stderrTail) Write(p []byte) (int, error) {
	w.mu.Lock()
	w.text = append(w.text, p...)
	w.text = w.text[max(0, len(w.text)-keptBytes):]
	w.mu.Unlock()
	if w.next != nil {
		_, _ = w.next.Write(p) // A closed terminal must not end ssh.
	}
	return len(p), nil
}

// reason returns the end of the output as one line without a full stop. w may be nil.
//
// OpenSSH ends its own lines with a carriage return, which tells them from a banner. Its very last line may say no more
// than that the connection is closed, so up to three count. Of other output only the last line counts.
func (w *stderrTail) reason() string {
	if w == nil {
		return ""
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var reasons []string
	wasOwn := true
	for _, line := range slices.Backward(strings.Split(string(w.text), "\n")) {
		isOwn := strings.HasSuffix(line, "\r")
		isDetail := isOwn && (strings.HasPrefix(line, " ") || strings.HasPrefix(line, "@")) // A hint, or the frame of a warning.
		if isDetail || !strings.ContainsFunc(line, unicode.IsLetter) {
			continue
		}
		if len(reasons) == 3 || len(reasons) > 0 && !(isOwn && wasOwn) {
			break
		}
		words := strings.FieldsFunc(strings.ToValidUTF8(line, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
		reasons, wasOwn = slices.Insert(reasons, 0, strings.TrimRight(strings.Join(words, " "), ".")), isOwn
	}
	return strings.Join(reasons, "; ")
}
