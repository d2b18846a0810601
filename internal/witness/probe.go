package witness

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file checks whether a vote could be stored, and tells the servers. While both servers are healthy the witness
// stores no vote, so a failed folder would otherwise show only in a failover.

const (
	// probeTimeout is how long one probe of the folder may take.
	probeTimeout = 10 * time.Second

	// probeWritesEvery is the interval between two test writes. The folder may be on a memory card, which wears.
	probeWritesEvery = time.Minute

	// probeName is the name of a vote that never exists. votes.Probe writes a temporary file beside it, and removes
	// that.
	probeName = "probe"
)

// FolderTrouble says why the witness could not store a vote now, or returns "".
func (w *Witness) FolderTrouble() string {
	why, _ := w.folderTrouble.Load().(string)
	return why
}

// watchFolder probes the folder for as long as the witness lives.
func (w *Witness) watchFolder() {
	var written time.Time
	machine.WatchFolder(w.ctx, probeTimeout, func() string {
		writes := time.Since(written) >= probeWritesEvery
		why := w.probe(writes)
		if writes && why == "" {
			written = time.Now()
		}
		return why
	}, w.folderChanged)
}

// probe says why the folder would not take a vote, or returns "". With writes, it overwrites a sector of the lock's file.
func (w *Witness) probe(writes bool) string {
	// A file system that has shut itself down after an error may still call itself writable, but refuses this open.
	file, err := sitesFile.Open(w.lock.Name(), os.O_WRONLY|unix.O_DSYNC, 0)
	if err == nil {
		defer file.Close() // The write has reported its error.
	} else if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(w.Folder.sitesPath()); errors.Is(err, fs.ErrNotExist) {
			return "its files are gone"
		}
	}
	if why := machine.WhyUnwritable(string(w.Folder)); why != "" {
		return why
	}
	if file != nil && writes {
		_, err = file.WriteAt(make([]byte, 512), 0)
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

// folderChanged is called when the folder has begun or ceased to fail. why is empty if it works.
func (w *Witness) folderChanged(why string) {
	w.folderTrouble.Store(why)
	if why == "" {
		w.Log.Info().Msg("the folder can be written to again")
	} else {
		w.Log.Error().Str("why", why).Msg("the folder cannot take a vote, so no pair can count on this witness. Make the folder writable, with room to spare")
	}
	for _, s := range w.allSites() {
		for _, r := range s.allResources() {
			w.tasks.Go(func() { _ = r.do(func() error { return nil }) }) // It ends with sendStatus. A closed resource has no servers.
		}
	}
}

// storeFailed records that a vote or the high-water marks could not be stored. The core does not retry the marks, so
// the voter probes the resource's own folder until that works again.
func (v *voter) storeFailed(err error) {
	if v.storeFails {
		return
	}
	v.storeFails = true
	v.r.log.Error().Err(err).Msg("the vote cannot be stored, so the witness does not count. Make its folder writable")
	file := filepath.Join(filepath.Dir(v.r.voteFile(0)), probeName)
	v.stores.Add(1)
	go func() {
		for err != nil && pause.For(v.ctx, time.Second) == nil {
			v.r.site.useDisk(func() { err = votes.Probe(v.ctx, file) })
		}
		v.stores.Done()
		v.resume(func() {
			v.storeFails = false
			v.r.log.Info().Msg("the vote can be stored again")
		})
	}()
}

// sendStatus sends the current status to each server that does not have it yet.
func (v *voter) sendStatus() {
	news := link.Status{CannotStore: v.storeFails || v.r.site.w.FolderTrouble() != ""}
	for node, p := range v.peers {
		if p.isUp {
			news.Reaches |= 1 << node
		}
	}
	for _, p := range v.peers {
		if p.isUp && p.session.lastStatus != news {
			p.session.lastStatus = news
			p.session.queue(link.MessageFrame(news))
		}
	}
}
