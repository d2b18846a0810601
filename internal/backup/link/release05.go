package link

import (
	"errors"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/folder"
)

// This file is for release 0.5 only. It tells no level, and greets like the release before it. So each side takes a partner
// without a level for 0.5, until a message lacks what 0.5 would say.

// statusOf05 is the answer to NewWriter. A sender of 0.5 does without much if Release is 0.
type statusOf05 struct {
	folder.Status
	Release int `json:"release"`
}

func statusFor05(s folder.Status) statusOf05 { return statusOf05{s, 1} }

func (s *statusOf05) hasMarksOf05() bool { return s.Release > 0 }

// outcomeHasMarksOf05 judges the answer to an order. An earlier receiver takes each order for a Look, and tells no ID.
func outcomeHasMarksOf05(o folder.Order, out *folder.Outcome, err error) bool {
	if err != nil {
		return o.Task != folder.Create || !errors.Is(err, confined.ErrNotMade) && !errors.Is(err, folder.ErrNoCatalog)
	}
	return out.ID != ""
}

func (c *call) hasMarksOf05() bool { return c.Method != "Prune" }

func beatHasMarksOf05(steps []byte) bool { return len(steps) > 0 }
