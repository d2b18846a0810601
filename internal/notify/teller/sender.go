// Package teller sends messages by mail, to a URL and to a program, when package news says so. A node and a witness each have
// one Teller, and differ only in what they look at.
package teller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/notify/news"
	"github.com/urbd/urbd/internal/stored"
)

// DefaultPeriod is the time between two looks.
const DefaultPeriod = 15 * time.Second

// A Book has the ledgers of one machine, by the keys of their ways.
type Book struct {
	Ledgers map[string]*news.Ledger `json:"ledgers"`
}

// BookFile is how a book is stored. The keys are digests of the URL, and the findings may have lines of the journal.
var BookFile = stored.Kind{IsPrivate: true, Limit: stored.LargeLimit, Next: "It is written again. What is wrong is told once more"}

// A Peer is another node that has shown its book, with the dates shifted to this machine's clock.
type Peer struct {
	Name string
	Book
}

// A Teller is not for several goroutines.
type Teller struct {
	Node   string
	Period time.Duration
	Path   string // The file in which the book outlasts a reboot.
	Log    zerolog.Logger
	// Ask returns the other nodes that answer. While all is well, it is called only for a heartbeat. It may be nil.
	Ask func(context.Context) []Peer
	// Show gets the book whenever it has changed, for the other nodes. It may be nil.
	Show func(book []byte) error

	book   Book
	shown  []byte
	saved  []byte
	saving chan error // It is not nil while a write is under way.

	heartbeatAt news.Time // When the next heartbeat is due. Settings have at most one way that needs any.
}

// Now returns the date as a ledger has it.
func Now() news.Time { return news.Time(time.Now().UnixMilli()) }

// Load reads the book from the first of some files that can be used.
func (t *Teller) Load(paths ...string) {
	for _, path := range paths {
		t.book = Book{}
		if err := BookFile.Read(path, &t.book); err == nil {
			return
		} else if !errors.Is(err, fs.ErrNotExist) {
			t.Log.Warn().Err(err).Msg("the record of sent messages is lost")
		}
	}
	t.book = Book{}
}

// Round takes one look, and sends what is due by each way.
func (t *Teller) Round(ctx context.Context, ways []Way, look news.Look) {
	now, period := Now(), news.Time(t.Period.Milliseconds())
	ledgers := map[string]*news.Ledger{}
	for _, w := range ways {
		l := t.book.Ledgers[w.key]
		if !l.IsSound() {
			l = news.New(now, period)
		}
		l.Period, ledgers[w.key] = period, l
		l.Observe(now, news.Look{Sights: slices.Concat(look.Sights, t.failuresBeside(w, ways)), Hides: look.Hides})
	}
	t.book.Ledgers = ledgers
	t.heartbeatAt = cmp.Or(t.heartbeatAt, now+firstHeartbeat*period)
	needsPeers := slices.ContainsFunc(ways, func(w Way) bool {
		_, isDue := ledgers[w.key].Due(now)
		return ledgers[w.key].NeedsPeers(now) || w.showsStatus && isDue || t.isHeartbeatDue(now, w)
	})
	t.store()
	var peers []Peer
	if needsPeers && t.Ask != nil {
		peers = t.Ask(ctx)
	}
	var sending sync.WaitGroup // A way that hangs must not hold up the others.
	for _, w := range ways {
		sending.Go(func() { t.tell(ctx, now, w, peers) })
	}
	sending.Wait()
	t.store()
}

// failure returns a sentence without a secret, or "" if the way is believed to work.
func (t *Teller) failure(w Way) string {
	var why string
	if err := w.Check(); err != nil {
		why = err.Error()
	} else if l := t.book.Ledgers[w.key]; l.IsSound() && l.Failures > 0 {
		why = l.Failure
	} else {
		return ""
	}
	return fmt.Sprintf("Messages %s cannot be sent: %s.", w.Name, why)
}

// Failures returns a sentence for each way that does not work. None has a secret.
func (t *Teller) Failures(ways []Way) (all []string) {
	for _, w := range ways {
		if text := t.failure(w); text != "" {
			all = append(all, text)
		}
	}
	return all
}

// failuresBeside lets one way tell that another one fails. If that one fails on all nodes, one message says so.
func (t *Teller) failuresBeside(own Way, ways []Way) (sights []news.Sight) {
	for _, w := range ways {
		if text := t.failure(w); text != "" && w.key != own.key {
			sights = append(sights, news.Sight{Topic: "messages-fail " + w.key, Level: news.Warning, Story: news.Story{Kind: "messages-fail", Reason: text}})
		}
	}
	return sights
}

// tell decides as of the look at now, so that nothing becomes due about which the peers were not asked.
func (t *Teller) tell(ctx context.Context, now news.Time, w Way, peers []Peer) {
	l := t.book.Ledgers[w.key]
	var others []news.Peer
	for _, p := range peers {
		if theirs := p.Ledgers[w.key]; theirs.IsSound() {
			others = append(others, news.Peer{Ledger: theirs, IsBefore: p.Name < t.Node})
		}
	}
	if l.NeedsPeers(now) {
		l.Hear(now, others)
	}
	items, isDue := l.Due(now)
	if !isDue && !t.isHeartbeatDue(now, w) {
		return
	}
	m, pause := compose(t.Node, items), news.Time(firstHeartbeat)
	if w.showsStatus {
		isOpen := hasOpenFindings(now, l, others)
		if !isDue {
			m, pause = heartbeat(t.Node, isOpen), heartbeatInterval
		}
		m.hasOpenFindings, t.heartbeatAt = isOpen, now+pause*l.Period
	}
	switch err := w.Send(ctx, m); {
	case err == nil:
		l.Sent(Now(), items)
		t.Log.Info().Str("subject", m.Subject).Msg("a message was sent " + w.Name)
	case ctx.Err() == nil:
		l.Failed(now, err.Error())
		t.Log.Warn().Str("subject", m.Subject).Str("error", Explain(err)).Msg("a message could not be sent " + w.Name)
	}
}

// store writes nothing while nothing changes. A disk that is full or hangs is a reason for a message, so it stops none.
func (t *Teller) store() {
	text, err := BookFile.Encode(t.book)
	if err != nil {
		t.Log.Error().Err(err).Msg("the record of sent messages cannot be stored")
		return
	}
	if t.Show != nil && !bytes.Equal(text, t.shown) && t.Show(text) == nil {
		t.shown = text
	}
	if t.saving != nil && !t.awaitSave(0) || bytes.Equal(text, t.saved) {
		return
	}
	done := make(chan error, 1)
	t.saving, t.saved = done, text
	go func() {
		_, err := os.Stat(filepath.Dir(t.Path)) // A folder that has vanished is not ours to make.
		if err == nil {
			err = BookFile.WriteBytes(t.Path, text)
		}
		done <- err
	}()
	t.awaitSave(2 * time.Second)
}

// awaitSave reports whether the write has ended. One that has failed is repeated by the next store.
func (t *Teller) awaitSave(patience time.Duration) bool {
	select {
	case err := <-t.saving:
		if t.saving = nil; err != nil {
			t.saved = nil
			t.Log.Debug().Err(err).Msg("the record of sent messages would not outlast a reboot")
		}
		return true
	case <-time.After(patience + time.Millisecond):
		return false
	}
}
