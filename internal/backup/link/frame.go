// Package link is the protocol that carries the calls of a folder's Writer and Reader to another machine.
//
//	Client --ssh HOST urbdadm backup-node--> Serve --> folder.Writer, folder.Reader
//
// After the server's greeting, both sides send frames: a kind, a length of four bytes, and a payload. The server
// handles them in order, and answers each call and each comparison in that order. The client pipelines its frames, and
// blocks are not acknowledged. The server's first failure is its last frame.
//
// frame.go has the framing, and blocks.go the encoding of blocks. client.go, methods.go and ssh.go are the client.
// server.go is the server, and stall.go detects that its disk hangs.
package link

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// The server's output begins with a line that has its level, and then the greeting. A login script may print other lines
// before them. The client tells its level in its calls.
const (
	levelStart = "urbd-level "
	greeting   = "urbd-backup 1\n"
)

// Timeout is how long either side waits for a heartbeat from the other one.
const Timeout = 2 * time.Minute

type kind byte

const (
	kindCall      kind = iota + 1 // The payload is a call, in JSON.
	kindAnswer                    // The payload is the result of a call in JSON, or the hashes for a comparison.
	kindFailure                   // The payload is a failure, in JSON.
	kindCompare                   // The payload is a digest and runs.
	kindBlocks                    // The payload is a digest, runs, and their data compressed with zstd.
	kindHeartbeat                 // A heartbeat. The server's has its progress in two numbers, and the client's counts its steps.
)

// The longest payloads. Only an answer may be as long as a catalog, so a receiver never takes more than maxPayload.
const (
	maxPayload = 1<<20 + 64<<10
	maxAnswer  = folder.MaxCatalog
)

// A call names a method of folder.Writer or folder.Reader, and has its arguments.
type call struct {
	Level     release.Level   `json:"level"`
	Method    string          `json:"method"`
	Folder    []byte          `json:"folder,omitempty"` // A path need not be UTF-8.
	Backup    string          `json:"state,omitempty"`
	Volume    int             `json:"volume,omitempty"`
	Request   *model.Request  `json:"request,omitempty"`
	Known     string          `json:"known,omitempty"`
	Operation model.Operation `json:"order,omitzero"`
	Run       block.Run       `json:"run,omitzero"`   // It is for ReadRange and Extent.
	Runs      []block.Run     `json:"runs,omitempty"` // They are for ReadRuns, CheckRuns and HashesOf.
	Digest    block.Hash      `json:"digest,omitzero"`
}

// maxCall bounds the JSON of a call, which takes many times its length when it is decoded.
const maxCall = 256 << 10

// refusals are the errors that errors.Is still recognizes on the other side.
var refusals = map[string]error{"busy": model.ErrBusy, "older": model.ErrOlder, "foreign": model.ErrForeign, "damaged": model.ErrDamaged,
	"no-catalog": model.ErrNoCatalog, "not-made": confined.ErrNotMade, "vanished": model.ErrVanished}

type failure struct {
	Text    string `json:"text"`
	Refusal string `json:"refusal,omitempty"`
}

func (f *failure) Error() string { return f.Text }
func (f *failure) Unwrap() error { return refusals[f.Refusal] }

func failureOf(err error) []byte {
	f := failure{Text: err.Error()}
	for name, refusal := range refusals {
		if errors.Is(err, refusal) {
			f.Refusal = name
		}
	}
	text, _ := jsonform.Marshal(f) // It has only strings.
	return text
}

// ErrSilent means that the other side has sent nothing within the timeout.
var ErrSilent = errors.New("the other side has fallen silent")

// timeoutReader fails when a read gets nothing for too long.
type timeoutReader struct {
	file    *os.File
	timeout time.Duration
}

func (r *timeoutReader) Read(b []byte) (int, error) {
	_ = r.file.SetReadDeadline(time.Now().Add(r.timeout)) // A file without deadlines never waits.
	n, err := r.file.Read(b)
	return n, asSilence(err, r.timeout)
}

func asSilence(err error, timeout time.Duration) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w for %v. Check the network, and repeat the command", ErrSilent, timeout)
	}
	return err
}

// frameReader reads frames into one buffer.
type frameReader struct {
	in      *bufio.Reader
	limit   int
	payload []byte
}

// next returns io.EOF only between two frames.
func (r *frameReader) next() (kind, []byte, error) {
	var head [5]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return 0, nil, err
	}
	length := binary.BigEndian.Uint32(head[1:])
	if uint64(length) > uint64(r.limit) {
		return 0, nil, malformed("a frame of %d bytes is longer than the limit of %d", length, r.limit)
	}
	r.payload = slices.Grow(r.payload[:0], int(length))[:length]
	_, err := io.ReadFull(r.in, r.payload)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return kind(head[0]), r.payload, err
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("the other side is not understood: %s. Install the same release of urbd on both sides", fmt.Sprintf(format, args...))
}

// frameWriter writes whole frames for several goroutines.
type frameWriter struct {
	mu      sync.Mutex
	file    *os.File
	timeout time.Duration // With 0 a write may wait for ever.
	written int64
}

func (w *frameWriter) send(k kind, payload []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.write(binary.BigEndian.AppendUint32([]byte{byte(k)}, uint32(len(payload)))); err != nil {
		return err
	}
	return w.write(payload)
}

func (w *frameWriter) waitForEver() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = 0
	_ = w.file.SetWriteDeadline(time.Time{}) // A file without deadlines has none to remove.
}

// write times out only if the other side accepts no byte at all, so a slow link is not mistaken for a dead one.
func (w *frameWriter) write(b []byte) error {
	for len(b) > 0 {
		if w.timeout > 0 {
			_ = w.file.SetWriteDeadline(time.Now().Add(w.timeout)) // A file without deadlines never waits.
		}
		n, err := w.file.Write(b)
		w.written += int64(n)
		if err != nil && (n == 0 || !errors.Is(err, os.ErrDeadlineExceeded)) {
			return asSilence(err, w.timeout)
		}
		b = b[n:]
	}
	return nil
}

func beatPeriod(timeout time.Duration) time.Duration { return min(time.Second, timeout/8) }

// beat sends heartbeats until stop is closed or a send fails.
func (w *frameWriter) beat(timeout time.Duration, stop <-chan struct{}, payload func() []byte) error {
	ticker := time.NewTicker(beatPeriod(timeout))
	defer ticker.Stop()
	for {
		select {
		case <-stop:
			return nil
		case <-ticker.C:
			if err := w.send(kindHeartbeat, payload()); err != nil {
				return err
			}
		}
	}
}
