package servicefile

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// A Tenure is one period in which a node had the service, from the start to the stop. Node and Began identify it.
type Tenure struct {
	Number int    `json:"number"` // Orders the tenures, because the nodes' clocks may differ.
	Moves  int    `json:"moves"`  // How often the service has changed its node, up to this tenure.
	Node   string `json:"node"`
	Began  int64  `json:"began"` // Seconds since 1970, as Ended.

	Ended int64  `json:"ended,omitempty"` // 0 while the tenure lasts.
	Why   string `json:"why,omitempty"`   // Why it has ended.
	// IsInferred is true if the node could not report the end itself. Ended is then when the end was noticed.
	IsInferred bool `json:"inferred,omitempty"`
}

// A History is the most recent tenures of a service, oldest first. Every node stores one, and merges those of its peers
// into it. No method changes its receiver, so goroutines may share a History.
type History []Tenure

const (
	maxTenures = 200
	maxWhy     = 300 // characters
)

func (s Tenure) is(other Tenure) bool { return s.Node == other.Node && s.Began == other.Began }

// Last returns the newest tenure, or the zero value.
func (h History) Last() Tenure {
	if len(h) == 0 {
		return Tenure{}
	}
	return h[len(h)-1]
}

// Merge returns the history with the given tenures merged in. The result does not depend on the order of the merges.
func (h History) Merge(tenures ...Tenure) History {
	h = slices.Clone(h)
	for _, s := range tenures {
		i := slices.IndexFunc(h, s.is)
		if i < 0 {
			h = append(h, s)
			continue
		}
		best := slices.MinFunc([]Tenure{h[i], s}, betterEndFirst)
		best.Number, best.Moves = max(h[i].Number, s.Number), max(h[i].Moves, s.Moves)
		h[i] = best
	}
	slices.SortFunc(h, func(a, b Tenure) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Began, b.Began), cmp.Compare(a.Node, b.Node))
	})
	return h[max(0, len(h)-maxTenures):]
}

// betterEndFirst orders two versions of one tenure. It prefers the node's own report of the end, and then the earlier
// one.
func betterEndFirst(a, b Tenure) int {
	rank := func(s Tenure) int {
		switch {
		case s.Ended == 0:
			return 2
		case s.IsInferred:
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Ended, b.Ended), cmp.Compare(a.Why, b.Why))
}

// Append returns the history with s as its newest tenure.
func (h History) Append(s Tenure) History {
	last := h.Last()
	if last.is(s) {
		return h
	}
	s.Number, s.Moves = last.Number+1, last.Moves
	if last.Node != "" && last.Node != s.Node {
		s.Moves++
	}
	return h.Merge(s)
}

// End returns the history with the end of s recorded.
func (h History) End(s Tenure, at int64, why string, isInferred bool) History {
	if text := []rune(why); len(text) > maxWhy {
		why = string(text[:maxWhy]) + "..."
	}
	s.Ended, s.Why, s.IsInferred = at, why, isInferred
	return h.Merge(s)
}

// HistoryDir has the histories. Only tests change it.
var HistoryDir = statefile.History.Folder(folders.VarLib)

var historyFile = stored.Kind{IsIndented: true, Next: "Remove it. The other nodes have the history too"}

type storedHistory struct {
	Tenures History `json:"stays"`
}

func historyPath(resource string) string { return statefile.History.In(HistoryDir, resource) }

// ReadHistory returns what this node knows of the history of a service.
func ReadHistory(resource string) (History, error) {
	file, err := read[storedHistory](historyFile, historyPath(resource))
	if file == nil {
		return nil, err
	}
	return file.Tenures, nil
}

// WriteHistory replaces the history of a service, and makes the new file stable.
func WriteHistory(resource string, h History) error {
	return historyFile.Write(historyPath(resource), storedHistory{h})
}

// RemoveHistory forgets the history of a service.
func RemoveHistory(resource string) error {
	return atomicfile.Remove(historyPath(resource))
}
