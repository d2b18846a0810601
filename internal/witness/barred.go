package witness

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file stores the resources whose keys have been replaced. If the witness merely forgot such a key, a removed
// server would register the resource again when it is switched on.

var barredFile = stored.Kind{IsPrivate: true, Next: "It is written anew when keys of that site are next replaced"}

// maxBarred is how many resources a site's file lists. The oldest are dropped.
const maxBarred = 1000

type barredList struct {
	Resources []string `json:"resources"`
}

func (s *site) barredPath() string { return filepath.Join(s.w.Folder.ofSite(s.number), "barred.json") }

// loadBarred reads the file, before anybody else knows the site.
func (s *site) loadBarred() {
	var list barredList
	if err := barredFile.Read(s.barredPath(), &list); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn().Err(err).Msg("the witness does not know which keys have been replaced")
	}
	s.barred = list.Resources
}

func (s *site) isBarred(n link.Number) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.barred, n.String())
}

// bar revokes all keys of a resource.
func (s *site) bar(n link.Number) error {
	s.barring.Lock()
	defer s.barring.Unlock()
	s.mu.Lock()
	next := append(slices.DeleteFunc(slices.Clone(s.barred), func(old string) bool { return old == n.String() }), n.String())
	next = next[max(0, len(next)-maxBarred):]
	s.barred = next
	s.mu.Unlock()
	if err := barredFile.Write(s.barredPath(), barredList{next}); err != nil {
		return fmt.Errorf("%w: %w", link.ErrCannotStore, err)
	}
	return nil
}
