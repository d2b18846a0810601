package health

import (
	"fmt"
	"time"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/scrub/rescued"
)

// This file reports the blocks that the resync after a crash has saved before overwriting them. They are a note and not
// a finding, because writes in flight at a crash leave such blocks too, and only an application can tell those from
// corruption.

const (
	rescuedShownFor  = 45 * 24 * time.Hour
	mostRescuedShown = 3
)

func (j *checker) rescuedBlocks() {
	for i, s := range j.Rescued {
		switch {
		case !j.Now.IsZero() && j.Now.Sub(s.Began()) > rescuedShownFor:
			return
		case i == mostRescuedShown:
			j.note("Earlier resyncs have saved blocks too. 'urbdadm scrub %s --list-saved' lists them.", j.r.Name)
			return
		}
		j.note("%s", j.rescuedIn(s))
	}
}

func (j *checker) rescuedIn(s rescued.Summary) string {
	text := fmt.Sprintf("After a crash, the resync at %s has changed blocks of this node that nobody is known to have written. "+
		"Either their writes were under way, or one of the two copies was corrupt.", prose.Date(uint64(s.Began().Unix())))
	if len(s.First) > 0 {
		var places []string
		for _, p := range s.First {
			places = append(places, fmt.Sprintf("offset %d of %s/%d", p.Offset, j.r.Name, p.Volume))
		}
		if more := s.Blocks - min(s.Blocks, uint64(len(places))); more > 0 {
			places = append(places, fmt.Sprintf("%d more, which 'urbdadm scrub %s --list-saved --verbose' lists", more, j.r.Name))
		}
		text += fmt.Sprintf(" The old copies are saved: %s.", prose.List(places, "and"))
	}
	if s.Unsaved > 0 {
		text += fmt.Sprintf(" Blocks that were beyond the limit, and are not saved: %d.", s.Unsaved)
	}
	if len(s.First) > 0 {
		text += fmt.Sprintf(" Only if an application finds such a block damaged, unmount the volume and run on %s, with that offset: urbdadm scrub %s/%d --bring-back %d",
			j.Node, j.r.Name, s.First[0].Volume, s.First[0].Offset)
	}
	return text
}
