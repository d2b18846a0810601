package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/notify/news"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/notify/teller"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/unixsock"
)

// This file is the unit.

const (
	healthPatience = time.Minute
	peerPatience   = 10 * time.Second
	// longestRound is how long a round may take before the unit counts as dead.
	longestRound = healthPatience + peerPatience + teller.SendPatience + 20*time.Second
)

func bookPath() string     { return kept.NotifyBook.Path(folders.VarLib) }
func bookCopyPath() string { return kept.NotifyBookCopy.Path(folders.Run) }
func socketPath() string   { return kept.NotifySocket.Path(folders.Run) }

// A Notifier is the unit of one node.
type Notifier struct {
	Node   string
	Self   string // The path of urbdadm.
	Period time.Duration
	Peers  func() []string // The other nodes, as ssh knows them.
	Log    zerolog.Logger

	histories chan []news.Sight // It is not nil while the histories are being read.
}

// Run sends messages until ctx ends.
func (n *Notifier) Run(ctx context.Context, s *notifyfile.Settings) error {
	volatile := teller.BookFile
	volatile.IsVolatile = true
	t := &teller.Teller{Node: n.Node, Period: n.Period, Path: bookPath(), Log: n.Log, Ask: n.askPeers,
		Show: func(book []byte) error { return volatile.WriteBytes(bookCopyPath(), book) }}
	t.Load(bookCopyPath(), bookPath())
	defer n.serveTests(ctx, s)()
	ways := teller.Ways(s)
	n.writeStatus(t.Failures(ways))
	for {
		if look := n.look(ctx); ctx.Err() == nil {
			t.Round(ctx, ways, look)
			n.writeStatus(t.Failures(ways))
		}
		if pause.For(ctx, n.Period) != nil {
			return notifyfile.RemoveStatus()
		}
	}
}

// serveTests answers "notify test". A unit that cannot do so still sends the real messages.
func (n *Notifier) serveTests(ctx context.Context, s *notifyfile.Settings) (stop func()) {
	_ = os.MkdirAll(filepath.Dir(socketPath()), 0o755) // The daemon may never have run. Serve fails if the folder is missing.
	stop, err := unixsock.Serve(socketPath(), func(struct{}) teller.TestResult { return teller.SendTest(ctx, n.Node, s) })
	if err != nil {
		n.Log.Warn().Err(err).Msg("'urbdadm notify test' cannot reach this unit")
		return func() {}
	}
	return stop
}

func (n *Notifier) writeStatus(failures []string) {
	if err := notifyfile.WriteStatus(n.Period+longestRound, failures); err != nil {
		n.Log.Warn().Err(err).Msg("health will say that this unit does not run")
	}
}

func (n *Notifier) look(ctx context.Context) news.Look {
	own := notifyfile.Problems() // The teller knows these, and tells of a way that fails only by the other ways.
	report, err := n.judge(ctx)
	if err != nil {
		report = &health.NodeReport{Node: n.Node}
		report.AddProblem(health.Critical, fmt.Sprintf("Nothing is known of this node, because 'urbdadm health' has failed (%v). Run it there.", err))
	}
	report.Problems = slices.DeleteFunc(report.Problems, func(text string) bool { return slices.Contains(own, text) })
	look := lookOf(report)
	look.Sights = append(look.Sights, n.moves(report)...)
	return look
}

// judge runs health as a program of its own, which can be ended if it hangs, and is the installed one after an upgrade.
func (n *Notifier) judge(ctx context.Context) (*health.NodeReport, error) {
	ctx, cancel := context.WithTimeout(ctx, healthPatience)
	defer cancel()
	type result struct {
		text []byte
		err  error
	}
	done := make(chan result, 1)
	go func() {
		text, err := exec.CommandContext(ctx, n.Self, "health", "--json").Output()
		done <- result{text, err}
	}()
	select {
	case r := <-done:
		report := &health.NodeReport{}
		if err := jsonform.Unmarshal(r.text, report); err != nil { // The exit code is only the level.
			return nil, errors.Join(r.err, err)
		}
		return report, nil
	case <-ctx.Done(): // A process that waits for a disk does not end by a signal.
		return nil, ctx.Err()
	}
}

// moves does not wait long for the histories, because their disk may hang. A move that it misses comes with a later look.
func (n *Notifier) moves(report *health.NodeReport) []news.Sight {
	if n.histories == nil {
		done := make(chan []news.Sight, 1)
		n.histories = done
		go func() {
			var sights []news.Sight
			for _, r := range report.Resources {
				h, _ := servicefile.ReadHistory(r.Name) // health tells of a damaged one.
				sights = append(sights, lastMove(r.Name, h)...)
			}
			done <- sights
		}()
	}
	select {
	case sights := <-n.histories:
		n.histories = nil
		return sights
	case <-time.After(2 * time.Second):
		return nil
	}
}

// A Shown is what a node answers when another one asks for its book.
type Shown struct {
	Node string      `json:"node"`
	Now  news.Time   `json:"now"`
	Book teller.Book `json:"book"`
}

// Show returns the book of this node. A unit that does not run has none, because nobody must wait for it.
func Show(node string) (*Shown, error) {
	if !notifyfile.IsAtWork() {
		return nil, errors.New("this node sends no messages. 'urbdadm notify' says why")
	}
	s := &Shown{Node: node}
	err := teller.BookFile.Read(bookCopyPath(), &s.Book)
	s.Now = teller.Now()
	return s, err
}

func (n *Notifier) askPeers(ctx context.Context) (peers []teller.Peer) {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, host := range n.Peers() {
		asking.Go(func() {
			s, err := askPeer(ctx, host)
			if err != nil {
				n.Log.Info().Str("peer_name", host).Err(err).Msg("a node does not say what it has sent, so a message may come twice")
				return
			}
			mu.Lock()
			defer mu.Unlock()
			peers = append(peers, teller.Peer{Name: s.Node, Book: s.Book})
		})
	}
	asking.Wait()
	return peers
}

func askPeer(ctx context.Context, host string) (*Shown, error) {
	var out bytes.Buffer
	ssh := remote.SSH(ctx, host, remote.Unattended(3*time.Second), "notifier", "--show")
	ssh.Stdout = &out
	if err := ssh.Run(); err != nil {
		return nil, err
	}
	now, text := teller.Now(), bytes.TrimSpace(out.Bytes())
	s := &Shown{}
	if err := jsonform.Unmarshal(text[bytes.LastIndexByte(text, '\n')+1:], s); err != nil { // A login script may print lines before it.
		return nil, err
	}
	for _, l := range s.Book.Ledgers {
		if l.IsSound() {
			l.Shift(now - s.Now)
		}
	}
	return s, nil
}
