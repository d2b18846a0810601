// Package logbook keeps the warnings and errors that the daemon logs, so that "urbdadm health" can report them. A Book
// is a second writer of the log. Every new warning or error therefore reaches health without further code.
//
//	zerolog --JSON lines, each with its Mark--> Book.Write --> entries --Encode, netlink, Decode--> health
package logbook

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
)

// ErrorWindow is how long an error counts against the health of a resource. Afterwards it is only listed.
const ErrorWindow = 15 * time.Minute

const (
	maxEntries = 16  // The entries that are kept of one resource, and of the node.
	maxText    = 300 // In bytes.

	// MaxEncoding is the most bytes that Encode returns.
	MaxEncoding = 4095
)

// An Entry aggregates all log lines that have the same message.
type Entry struct {
	Topic Topic  `json:"topic,omitempty"`
	Text  string `json:"text"`           // The message, and what its last line has said of the cause.
	From  string `json:"from,omitempty"` // The address that a listener has turned away.
	Next  string `json:"next,omitempty"` // What an administrator should do, if more is known than "read the log".
	Count int    `json:"count"`
	Last  int64  `json:"last"` // In seconds since 1970.
	// Counts is true for an error within the last ErrorWindow.
	Counts bool `json:"counts,omitempty"`

	message string
	isError bool
}

// A Book is safe for concurrent use. A nil Book has no entries.
type Book struct {
	mu      sync.Mutex
	entries map[string][]Entry // By resource, the newest first. The node's own are under "".
}

// line holds the fields of a line of the log that a Book uses. Everybody may read the entries, so a handler's
// output is not among them.
type line struct {
	Level, Message, Resource string
	Error, Why, Hint, From   any
	Weight, Next             string
	Topic                    Topic
}

// Write takes one line of the log in zerolog's JSON. It never fails: a line that is not understood is still in the log.
func (b *Book) Write(text []byte) (int, error) {
	var l line
	isTrouble := bytes.HasPrefix(text, []byte(`{"level":"warn"`)) || bytes.HasPrefix(text, []byte(`{"level":"error"`))
	if isTrouble && jsonform.Unmarshal(text, &l) == nil {
		b.add(&l, time.Now())
	}
	return len(text), nil
}

func (b *Book) add(l *line, now time.Time) {
	if l.Weight == Shown.weight {
		return
	}
	isError := l.Weight == Finding.weight || l.Weight == "" && l.Level == "error"
	e := Entry{Topic: l.Topic, Text: l.text(), Next: l.Next, Count: 1, Last: now.Unix(), message: l.Message, isError: isError}
	if l.Topic == Stranger {
		e.From, _ = l.From.(string)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	kept := b.entries[l.Resource]
	if i := slices.IndexFunc(kept, func(old Entry) bool { return old.message == e.message }); i >= 0 {
		e.Count += kept[i].Count
		kept = slices.Delete(kept, i, i+1)
	}
	kept = slices.Insert(kept, 0, e)
	sortByWeight(kept, now)
	if b.entries == nil {
		b.entries = map[string][]Entry{}
	}
	b.entries[l.Resource] = kept[:min(len(kept), maxEntries)]
}

// sortByWeight moves the errors that count to the front, where no flood of warnings pushes them out.
func sortByWeight(entries []Entry, now time.Time) {
	for i := range entries {
		e := &entries[i]
		e.Counts = e.isError && now.Sub(time.Unix(e.Last, 0)) < ErrorWindow
	}
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(entries, func(a, b Entry) int { return cmp.Compare(rank[a.Counts], rank[b.Counts]) })
}

func (l *line) text() string {
	text := strings.TrimRight(l.Message, ".")
	for _, detail := range []any{l.Error, l.Why, l.Hint} {
		if detail != nil && detail != "" {
			text += fmt.Sprint(": ", detail)
		}
	}
	text = strings.Join(strings.Fields(text), " ")
	return strings.ToValidUTF8(text[:min(len(text), maxText)], "")
}

// Forget drops the entries of a resource that have a topic, because their cause has been fixed.
func (b *Book) Forget(resource string, topic Topic) {
	b.forget(resource, func(e Entry) bool { return e.Topic == topic })
}

// ForgetResource drops all entries of a resource that is gone.
func (b *Book) ForgetResource(resource string) { b.forget(resource, func(Entry) bool { return true }) }

func (b *Book) forget(resource string, goes func(Entry) bool) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if kept := slices.DeleteFunc(b.entries[resource], goes); len(kept) > 0 {
		b.entries[resource] = kept
	} else {
		delete(b.entries, resource)
	}
}

// Entries returns the entries of a resource and the node's recent errors, the most serious first. withNode adds the
// node's other entries.
func (b *Book) Entries(resource string, withNode bool, now time.Time) []Entry {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	ofNode := slices.Clone(b.entries[""])
	sortByWeight(ofNode, now)
	all := slices.Concat(b.entries[resource], slices.DeleteFunc(ofNode, func(e Entry) bool { return !withNode && !e.Counts }))
	sortByWeight(all, now)
	return all
}

// Encode packs as many of the first entries as fit into MaxEncoding bytes, one on each line.
func Encode(entries []Entry) string {
	var text []byte
	for _, e := range entries {
		one, _ := jsonform.Marshal(e) // An Entry has only strings and numbers.
		if len(text)+len(one)+1 > MaxEncoding {
			break
		}
		text = append(append(text, one...), '\n')
	}
	return string(text)
}

// Decode undoes Encode. A line that it does not understand becomes the text of an entry.
func Decode(text string) (entries []Entry) {
	for one := range strings.Lines(text) {
		var e Entry
		if jsonform.Unmarshal([]byte(one), &e) != nil {
			e = Entry{Text: strings.TrimSpace(one), Count: 1}
		}
		entries = append(entries, e)
	}
	return entries
}
