package gossip

import (
	"bytes"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/stored"
)

// This file reads and writes the file in which a Manager stores its record, the small value that the nodes of a
// resource share. Writes are queued, and a newer value replaces one whose write has not begun.

// CloseTimeout is how long a resource that goes down waits for the last write of the file.
const CloseTimeout = time.Second

// retryPeriod is the time from a failed write to the step that repeats it.
const retryPeriod = 5 * time.Second

// file is the file of a record. Its file system may hang, so all I/O on it runs on goroutines that nobody has to wait
// for.
type file struct {
	mu      sync.Mutex
	next    func()        // The write that is queued.
	writing chan struct{} // It is closed when the writer ends, and nil while there is none.
	retry   *time.Timer   // It wakes the manager. It is nil unless the last write has failed, and its value matters.

	text []byte // The content of the file. It belongs to read at first, and then to the writer.
}

func (k *Manager[Note, Has]) read(into any) error {
	return k.record.Home.Use(k.record.Row, func(path string) (err error) {
		if k.file.text, err = k.ReadBytes(path); err != nil {
			return err
		}
		return stored.Kind{}.Decode(path, k.file.text, into)
	})
}

// Store queues a write of a value. It must not be called before Load has read the file. The channel gets the outcome,
// unless a later value replaces this one before its write has begun. If the value matters, a failure is logged and a
// step follows after a while, so that the owner can store the record again.
func (k *Manager[Note, Has]) Store(value any, matters bool) <-chan error {
	text, err := stored.Kind{}.Encode(value)
	if err != nil {
		panic("gossip: " + err.Error()) // Each part of a record fits into a note.
	}
	f, outcome := &k.file, make(chan error, 1)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.next = func() {
		err := k.write(text)
		isLoss := err != nil && matters
		if isLoss && !k.IsUnstored() {
			k.record.Log.Warn().Err(err).Msg(k.record.Name + " could not be stored, so after a reboot this node knows only what its peers tell")
		}
		k.scheduleRetry(isLoss)
		outcome <- err
	}
	if f.writing == nil {
		f.writing = make(chan struct{})
		go f.writeAll()
	}
	return outcome
}

// IsUnstored reports whether the last write has failed, and its value matters.
func (k *Manager[Note, Has]) IsUnstored() bool {
	k.file.mu.Lock()
	defer k.file.mu.Unlock()
	return k.file.retry != nil
}

func (k *Manager[Note, Has]) scheduleRetry(isDue bool) {
	f := &k.file
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.retry != nil {
		f.retry.Stop()
		f.retry = nil
	}
	if isDue {
		f.retry = time.AfterFunc(retryPeriod, k.Wake)
	}
}

func (f *file) writeAll() {
	for {
		f.mu.Lock()
		next := f.next
		f.next = nil
		if next == nil {
			close(f.writing)
			f.writing = nil
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		next()
	}
}

func (k *Manager[Note, Has]) write(text []byte) error {
	if bytes.Equal(text, k.file.text) {
		return nil
	}
	k.file.text = nil // After a failure the file may have either text.
	err := k.record.Home.Use(k.record.Row, func(path string) error { return stored.Kind{}.WriteBytes(path, text) })
	if err == nil {
		k.file.text = text
	}
	return err
}

// Close waits a moment for the last write, so that the resource's next manager finds it.
func (k *Manager[Note, Has]) Close() {
	k.file.mu.Lock()
	writing := k.file.writing
	k.file.mu.Unlock()
	if writing != nil {
		select {
		case <-writing:
		case <-time.After(CloseTimeout):
		}
	}
}
