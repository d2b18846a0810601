package scrub

import (
	"errors"
	"io/fs"
	"maps"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file counts the corrupt and unreadable blocks of this node's disks. The counts are stored, because a reboot
// makes no disk better. Each count carries the disk's stamp, an ID of its meta data, so a replaced disk starts at zero.

// Faults are those of one disk, since its meta data were made.
type Faults struct {
	Corrupt          uint64 `json:"rotten,omitempty"`       // The repaired blocks that had wrong data.
	Unreadable       uint64 `json:"unreadable,omitempty"`   // The repaired blocks that could not be read.
	DamagedChecksums uint64 `json:"damaged-sums,omitempty"` // The blocks of the checksums themselves that were damaged.
	Last             int64  `json:"last"`                   // When one of the counts has grown, in seconds since 1970.
}

// diskFaults are the Faults of the disk with a stamp.
type diskFaults struct {
	Stamp uint64 `json:"stamp"`
	Faults
}

// after returns f together with earlier faults, if those are of the same disk.
func (f diskFaults) after(earlier diskFaults) diskFaults {
	if earlier.Stamp == f.Stamp {
		f.Faults = Faults{f.Corrupt + earlier.Corrupt, f.Unreadable + earlier.Unreadable, f.DamagedChecksums + earlier.DamagedChecksums, f.Last}
	}
	return f
}

// faultsFile is the content of the file.
type faultsFile struct {
	Volumes map[uint32]diskFaults `json:"volumes"`
}

// faultCounters has the faults of a resource's disks. The file system may hang, so a goroutine of its own writes the
// file.
type faultCounters struct {
	home *statefile.Home
	log  zerolog.Logger

	mu       sync.Mutex
	volumes  map[uint32]diskFaults
	isLoaded bool
	isDirty  bool
	writing  chan struct{} // It is closed when the writer ends, and nil while there is none.
}

func (b *faultCounters) load() {
	var file faultsFile
	err := b.home.Use(statefile.DiskFaults, func(path string) error { return stored.Kind{}.Read(path, &file) })
	if stored.IsRefused(err) {
		b.log.Warn().EmbedObject(logbook.Finding.About(logbook.DamagedFile).Then("Nothing has to be done.")).Err(err).
			Msg("the counts of the repaired blocks begin anew")
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.log.Info().Err(err).Msg("the counts of the repaired blocks cannot be read, and begin anew")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for volume, earlier := range file.Volumes {
		if since, has := b.volumes[volume]; has {
			earlier = since.after(earlier)
		}
		b.volumes[volume] = earlier
	}
	b.isLoaded, b.isDirty = true, b.isDirty || stored.IsRefused(err)
	b.beginWriting()
}

// add counts more faults of a volume's disk. It does not block.
func (b *faultCounters) add(v Volume, more Faults) {
	if v.Stamp == 0 {
		return // The disk has gone.
	}
	more.Last = time.Now().Unix()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.volumes[v.Number], b.isDirty = diskFaults{v.Stamp, more}.after(b.volumes[v.Number]), true
	b.beginWriting()
}

func (b *faultCounters) of(v Volume) Faults {
	b.mu.Lock()
	defer b.mu.Unlock()
	if f := b.volumes[v.Number]; f.Stamp == v.Stamp {
		return f.Faults
	}
	return Faults{}
}

// beginWriting starts the writer if it has work. The caller holds b.mu.
func (b *faultCounters) beginWriting() {
	if b.isLoaded && b.isDirty && b.writing == nil {
		b.writing = make(chan struct{})
		go b.write()
	}
}

func (b *faultCounters) write() {
	var err error
	b.mu.Lock()
	for b.isDirty {
		file := faultsFile{maps.Clone(b.volumes)}
		b.isDirty = false
		b.mu.Unlock()
		err = b.home.Use(statefile.DiskFaults, func(path string) error { return stored.Kind{}.Write(path, file) })
		b.mu.Lock()
	}
	close(b.writing)
	b.writing = nil
	b.mu.Unlock()
	if err != nil {
		b.log.Warn().Err(err).Msg("the counts of the repaired blocks could not be stored, so a reboot sets them back")
	}
}

// close waits a moment for the last write, which cannot begin before loaded is closed.
func (b *faultCounters) close(loaded <-chan struct{}) {
	late := time.After(gossip.CloseTimeout)
	b.mu.Lock()
	isDirty := b.isDirty
	b.mu.Unlock()
	if isDirty {
		select {
		case <-loaded:
		case <-late:
			return
		}
	}
	b.mu.Lock()
	writing := b.writing
	b.mu.Unlock()
	if writing != nil {
		select {
		case <-writing:
		case <-late:
		}
	}
}

// countFault adds to the faults of our disk of a volume. It does not block, and the caller does not hold k.mu.
func (k *Manager) countFault(volume uint32, more Faults) {
	view := k.lastView()
	v, _ := view.volume(volume)
	k.faults.add(v, more)
}

// CountFaults adds to the faults of our disk of a volume.
func (k *Manager) CountFaults(volume uint32, more Faults) {
	if more.DamagedChecksums > 0 {
		k.log.Warn().EmbedObject(logbook.Shown).Uint32("volume", volume).Uint64("blocks", more.DamagedChecksums).Msg("the disk has damaged some of its checksums, which are computed again")
	}
	view := k.res.View() // The disk may have been attached since the last step.
	v, _ := view.volume(volume)
	k.faults.add(v, more)
}

// Faults returns those of our disk of a volume.
func (k *Manager) Faults(volume uint32) Faults {
	view := k.lastView()
	v, _ := view.volume(volume)
	return k.faults.of(v)
}
