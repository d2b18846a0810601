package scrub

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// This file keeps the record of a resource's scrubs in a file. Its file system may hang, so only goroutines touch it that
// nobody waits for without a limit.

const (
	recordVersion = 1
	closePatience = time.Second
)

var recordKind = stored.Kind{}

// fileRecord is the content of the file.
type fileRecord struct {
	Version int               `json:"version"`
	Stamps  map[uint32]uint64 `json:"stamps,omitempty"` // Those of the node's disks, by volume.
	control.Scrubs
}

// isOf reports whether the record was made for one of these disks.
func (s *fileRecord) isOf(stamps map[uint32]uint64) bool {
	for volume, stamp := range stamps {
		if s.Stamps[volume] == stamp {
			return true
		}
	}
	return false
}

// store writes one record after the other, and skips those that are outdated before it gets to them.
type store struct {
	log  zerolog.Logger
	read func(path string) ([]byte, error) // It is recordKind.ReadBytes, except in tests.

	mu      sync.Mutex
	next    func()        // The write that waits.
	writing chan struct{} // It is closed when the writer ends, and nil while there is none.

	// These belong to load, and then to the writer.
	home      *kept.Home
	text      []byte
	hasWarned bool // The last write has failed, and the log says so.
}

// load returns what the file has. What cannot be used counts as missing, because the peers know the same.
func (s *store) load(home *kept.Home) (record fileRecord) {
	s.home = home
	var path string
	var text []byte
	err := home.Use(kept.ScrubRecord, func(now string) (err error) {
		path = now
		text, err = s.read(path)
		return err
	})
	if err == nil {
		err = recordKind.Decode(path, text, &record)
	}
	if err == nil && record.Version != recordVersion {
		why := fmt.Errorf("it has format version %d, and this urbd knows only version %d", record.Version, recordVersion)
		record, err = fileRecord{}, recordKind.Refuse(path, why)
	}
	if possible := withoutStrayComplete(withoutAbsurd(record.Scrubs)); possible != record.Scrubs {
		record.Scrubs, err = possible, recordKind.Refuse(path, errors.New("it has a scrub that cannot have been, which is left out"))
	}
	if stored.IsRefused(err) {
		s.log.Warn().EmbedObject(logbook.Finding.About(logbook.DamagedFile).Then("Run a scrub, if no peer knows the last one.")).Err(err).
			Msg("the record of the scrubs is replaced by what the peers tell")
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Info().Err(err).Msg("the record of the scrubs cannot be read, so this node knows only what its peers tell")
	}
	s.text = text
	return record
}

// put has a record written. It must not be called before load has returned.
func (s *store) put(record fileRecord) {
	record.Version = recordVersion
	text, err := recordKind.Encode(record)
	if err != nil {
		panic("scrub: " + err.Error()) // Each scrub fits into a note.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = func() {
		err := s.write(text)
		isLoss := err != nil && record.Latest != nil
		if isLoss && !s.hasWarned {
			s.log.Warn().Err(err).Msg("the record of the scrubs could not be stored, so after a reboot this node knows only what its peers tell")
		}
		s.hasWarned = isLoss
	}
	if s.writing == nil {
		s.writing = make(chan struct{})
		go s.writeAll()
	}
}

func (s *store) writeAll() {
	for {
		s.mu.Lock()
		next := s.next
		if s.next = nil; next == nil {
			close(s.writing)
			s.writing = nil
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		next()
	}
}

func (s *store) write(text []byte) error {
	if bytes.Equal(text, s.text) {
		return nil
	}
	s.text = nil // After a failure the file may have either text.
	if err := s.home.Use(kept.ScrubRecord, func(path string) error { return recordKind.WriteBytes(path, text) }); err != nil {
		return err
	}
	s.text = text
	return nil
}

// close waits a moment for the last write, so that the next keeper of the resource finds it.
func (s *store) close() {
	s.mu.Lock()
	writing := s.writing
	s.mu.Unlock()
	if writing != nil {
		select {
		case <-writing:
		case <-time.After(closePatience):
		}
	}
}
