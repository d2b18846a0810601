// Package sender delivers messages by mail, to a URL and to a program, when package alerts says that they are due. A
// node and a witness each have one Sender, and differ only in what they poll.
package sender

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

	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the Sender's round: record a poll, send what is due, and save the state. Each channel (mail, a URL or a
// program) has a ledger of what is wrong and what was sent. The ledgers of the other nodes are fetched before sending,
// so that only one node sends each alert. A heartbeat is a message without news, for a receiver such as Healthchecks
// that raises an alarm when nothing arrives.

// DefaultPeriod is the interval between two polls.
const DefaultPeriod = 15 * time.Second

// State has the ledgers of one machine, by the keys of their channels.
type State struct {
	Ledgers map[string]*alerts.Ledger `json:"ledgers"`
}

// StateFile is how a State is stored. Only its owner may read it, because a channel's key is a digest of the secret
// URL, and the findings may quote the journal.
var StateFile = stored.Kind{IsPrivate: true, Limit: stored.LargeLimit, Next: "It is written again. What is wrong is told once more"}

// A Peer is the State of another node, with the dates shifted to this machine's clock.
type Peer struct {
	Name string
	State
}

// A Sender sends the messages of one machine. It is not safe for concurrent use.
type Sender struct {
	Node   string
	Period time.Duration
	Path   string // The file in which the state survives a reboot.
	Log    zerolog.Logger
	// Ask fetches the states of the other nodes that answer. It is called only while a finding or a heartbeat needs
	// them. It may be nil.
	Ask func(context.Context) []Peer
	// Show publishes the encoded state for the other nodes whenever it has changed. It may be nil.
	Show func(state []byte) error

	state  State
	shown  []byte
	saved  []byte
	saving chan error // It is not nil while a write is under way.

	heartbeatAt alerts.Time // When the next heartbeat is due. At most one channel needs heartbeats.
}

// Now returns the present time in the unit of a ledger, milliseconds since 1970.
func Now() alerts.Time { return alerts.Time(time.Now().UnixMilli()) }

// Load reads the state from the first of the files that can be used.
func (t *Sender) Load(paths ...string) {
	for _, path := range paths {
		t.state = State{}
		if err := StateFile.Read(path, &t.state); err == nil {
			return
		} else if !errors.Is(err, fs.ErrNotExist) {
			t.Log.Warn().Err(err).Msg("the record of sent messages is lost")
		}
	}
	t.state = State{}
}

// Round records one poll, and sends what is due on each channel.
func (t *Sender) Round(ctx context.Context, channels []Channel, poll alerts.Poll) {
	now, period := Now(), alerts.Time(t.Period.Milliseconds())
	ledgers := map[string]*alerts.Ledger{}
	for _, w := range channels {
		l := t.state.Ledgers[w.key]
		if !l.IsValid() {
			l = alerts.New(now, period)
		}
		l.Period, ledgers[w.key] = period, l
		l.Observe(now, alerts.Poll{Observations: slices.Concat(poll.Observations, t.otherChannelFailures(w, channels)), Hides: poll.Hides})
	}
	t.state.Ledgers = ledgers
	t.heartbeatAt = cmp.Or(t.heartbeatAt, now+firstHeartbeat*period)
	needsPeers := slices.ContainsFunc(channels, func(w Channel) bool {
		_, isDue := ledgers[w.key].Due(now)
		return ledgers[w.key].NeedsPeers(now) || w.showsStatus && isDue || t.isHeartbeatDue(now, w)
	})
	t.store()
	var peers []Peer
	if needsPeers && t.Ask != nil {
		peers = t.Ask(ctx)
	}
	var sending sync.WaitGroup // A channel that hangs must not delay the others.
	for _, w := range channels {
		sending.Go(func() { t.deliver(ctx, now, w, peers) })
	}
	sending.Wait()
	t.store()
}

// failure returns a sentence without any secret, or "" if the channel is believed to work.
func (t *Sender) failure(w Channel) string {
	var why string
	if err := w.Check(); err != nil {
		why = err.Error()
	} else if l := t.state.Ledgers[w.key]; l.IsValid() && l.Failures > 0 {
		why = l.Failure
	} else {
		return ""
	}
	return fmt.Sprintf("Messages %s cannot be sent: %s.", w.Name, why)
}

// Failures returns a sentence for each channel that does not work. None contains a secret.
func (t *Sender) Failures(channels []Channel) (all []string) {
	for _, w := range channels {
		if text := t.failure(w); text != "" {
			all = append(all, text)
		}
	}
	return all
}

// otherChannelFailures lets one channel report that another one fails. If that one fails on all nodes, one message says
// so.
func (t *Sender) otherChannelFailures(own Channel, channels []Channel) (observations []alerts.Observation) {
	for _, w := range channels {
		if text := t.failure(w); text != "" && w.key != own.key {
			observations = append(observations, alerts.Observation{Topic: "messages-fail " + w.key, Level: alerts.Warning, Details: alerts.Details{Kind: "messages-fail", Reason: text}})
		}
	}
	return observations
}

// deliver sends what is due on one channel. now is the time of the poll, and not the present, so that no alert becomes
// due after the peers were asked.
func (t *Sender) deliver(ctx context.Context, now alerts.Time, w Channel, peers []Peer) {
	l := t.state.Ledgers[w.key]
	var others []alerts.Peer
	for _, p := range peers {
		if theirs := p.Ledgers[w.key]; theirs.IsValid() {
			others = append(others, alerts.Peer{Ledger: theirs, IsBefore: p.Name < t.Node})
		}
	}
	if l.NeedsPeers(now) {
		l.MergePeers(now, others)
	}
	items, isDue := l.Due(now)
	if !isDue && !t.isHeartbeatDue(now, w) {
		return
	}
	m, pause := compose(t.Node, items), alerts.Time(firstHeartbeat)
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

// store saves the state if it has changed. It waits only briefly and ignores errors, because a full or hung disk is a
// reason for a message and must not block one.
func (t *Sender) store() {
	text, err := StateFile.Encode(t.state)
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
		_, err := os.Stat(filepath.Dir(t.Path)) // Do not recreate a folder that has vanished.
		if err == nil {
			err = StateFile.WriteBytes(t.Path, text)
		}
		done <- err
	}()
	t.awaitSave(2 * time.Second)
}

// awaitSave reports whether the write has ended. One that has failed is repeated by the next store.
func (t *Sender) awaitSave(timeout time.Duration) bool {
	select {
	case err := <-t.saving:
		t.saving = nil
		if err != nil {
			t.saved = nil
			t.Log.Debug().Err(err).Msg("the record of sent messages would not outlast a reboot")
		}
		return true
	case <-time.After(timeout + time.Millisecond):
		return false
	}
}
