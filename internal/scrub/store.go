package scrub

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the form in which the record of the scrubs is stored.

const recordVersion = 1

// fileRecord is the content of the file.
type fileRecord struct {
	Version int           `json:"version"`
	Stamps  gossip.Stamps `json:"stamps,omitempty"` // Those of the node's disks, by volume.
	control.Scrubs
}

// loadRecord returns what the file has. What cannot be used counts as missing, because the peers know the same.
func loadRecord(read func(into any) error, home *statefile.Home, log zerolog.Logger) (record fileRecord) {
	path := home.Path(statefile.ScrubRecord)
	err := read(&record)
	if err == nil && record.Version != recordVersion {
		why := fmt.Errorf("it has format version %d, and this urbd knows only version %d", record.Version, recordVersion)
		record, err = fileRecord{}, stored.Kind{}.Refuse(path, why)
	}
	if possible := withoutStrayComplete(withoutInvalid(record.Scrubs)); possible != record.Scrubs {
		record.Scrubs, err = possible, stored.Kind{}.Refuse(path, errors.New("it has a scrub that cannot have been, which is left out"))
	}
	if stored.IsRefused(err) {
		log.Warn().EmbedObject(logbook.Finding.About(logbook.DamagedFile).Then("Run a scrub, if no peer knows the last one.")).Err(err).
			Msg("the record of the scrubs is replaced by what the peers tell")
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Info().Err(err).Msg("the record of the scrubs cannot be read, so this node knows only what its peers tell")
	}
	return record
}
