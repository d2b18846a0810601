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
	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/unixsock"
)

// This file is the program of the systemd unit urbd-notify. Each round runs "urbdadm health --json", and passes the
// findings to package sender. A ledger records what is wrong and what has been sent about it. The nodes read each
// other's ledgers through ssh, so that only one of them sends each alert.

const (
	healthTimeout = time.Minute
	peerTimeout   = 10 * time.Second
	// maxRound is how long a round may take before the unit counts as dead.
	maxRound = healthTimeout + peerTimeout + sender.SendTimeout + 20*time.Second
)

func statePath() string     { return statefile.NotifyBook.Path(folders.VarLib) }
func stateCopyPath() string { return statefile.NotifyBookCopy.Path(folders.Run) }
func socketPath() string    { return statefile.NotifySocket.Path(folders.Run) }

// A Notifier polls the health of one node, and sends its messages.
type Notifier struct {
	Node   string
	Self   string // The path of urbdadm.
	Period time.Duration
	Peers  func() []string // The other nodes, as ssh knows them.
	Log    zerolog.Logger

	histories chan []alerts.Observation // It is not nil while the histories are being read.
}

// Run sends messages until ctx ends.
func (n *Notifier) Run(ctx context.Context, s *notifyfile.Settings) error {
	volatile := sender.StateFile
	volatile.IsVolatile = true
	t := &sender.Sender{Node: n.Node, Period: n.Period, Path: statePath(), Log: n.Log, Ask: n.askPeers,
		Show: func(state []byte) error { return volatile.WriteBytes(stateCopyPath(), state) }}
	t.Load(stateCopyPath(), statePath())
	defer n.serveTests(ctx, s)()
	channels := sender.Channels(s)
	n.writeStatus(t.Failures(channels))
	for {
		if poll := n.poll(ctx); ctx.Err() == nil {
			t.Round(ctx, channels, poll)
			n.writeStatus(t.Failures(channels))
		}
		if pause.For(ctx, n.Period) != nil {
			return notifyfile.RemoveStatus()
		}
	}
}

// serveTests answers "notify test". A unit that cannot do so still sends the real messages.
func (n *Notifier) serveTests(ctx context.Context, s *notifyfile.Settings) (stop func()) {
	_ = os.MkdirAll(filepath.Dir(socketPath()), 0o755) // The daemon may never have run. Serve fails if the folder is missing.
	stop, err := unixsock.Serve(socketPath(), func(struct{}) sender.TestResult { return sender.SendTest(ctx, n.Node, s) })
	if err != nil {
		n.Log.Warn().Err(err).Msg("'urbdadm notify test' cannot reach this unit")
		return func() {}
	}
	return stop
}

func (n *Notifier) writeStatus(failures []string) {
	if err := notifyfile.WriteStatus(n.Period+maxRound, failures); err != nil {
		n.Log.Warn().Err(err).Msg("health will say that this unit does not run")
	}
}

func (n *Notifier) poll(ctx context.Context) alerts.Poll {
	own := notifyfile.Problems() // The sender knows these, and reports a failing channel only on the other channels.
	report, err := n.runHealth(ctx)
	if err != nil {
		report = &health.NodeReport{Node: n.Node}
		report.AddProblem(health.Critical, fmt.Sprintf("Nothing is known of this node, because 'urbdadm health' has failed (%v). Run it there.", err))
	}
	report.Problems = slices.DeleteFunc(report.Problems, func(text string) bool { return slices.Contains(own, text) })
	poll := pollOf(report)
	poll.Observations = append(poll.Observations, n.moves(report)...)
	return poll
}

// runHealth runs health as a child process, which can be killed if it hangs, and is the installed version after an
// upgrade.
func (n *Notifier) runHealth(ctx context.Context) (*health.NodeReport, error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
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

// moves returns the last move of each service. It waits only briefly for the histories, because their disk may hang. A
// move that it misses comes with a later poll.
func (n *Notifier) moves(report *health.NodeReport) []alerts.Observation {
	if n.histories == nil {
		done := make(chan []alerts.Observation, 1)
		n.histories = done
		go func() {
			var observations []alerts.Observation
			for _, r := range report.Resources {
				h, _ := servicefile.ReadHistory(r.Name) // health reports a damaged one.
				observations = append(observations, lastMove(r.Name, h)...)
			}
			done <- observations
		}()
	}
	select {
	case observations := <-n.histories:
		n.histories = nil
		return observations
	case <-time.After(2 * time.Second):
		return nil
	}
}

// SharedState is a node's answer when another node asks for its ledgers.
type SharedState struct {
	Node  string       `json:"node"`
	Now   alerts.Time  `json:"now"`
	State sender.State `json:"book"`
}

// Show returns the ledgers of this node. It fails if the unit does not run, so that no other node waits for this one to
// send.
func Show(node string) (*SharedState, error) {
	if !notifyfile.IsRunning() {
		return nil, errors.New("this node sends no messages. 'urbdadm notify' says why")
	}
	s := &SharedState{Node: node}
	err := sender.StateFile.Read(stateCopyPath(), &s.State)
	s.Now = sender.Now()
	return s, err
}

func (n *Notifier) askPeers(ctx context.Context) (peers []sender.Peer) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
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
			peers = append(peers, sender.Peer{Name: s.Node, State: s.State})
		})
	}
	asking.Wait()
	return peers
}

func askPeer(ctx context.Context, host string) (*SharedState, error) {
	var out bytes.Buffer
	ssh := remote.SSH(ctx, host, remote.Unattended(3*time.Second), "notifier", "--show")
	ssh.Stdout = &out
	if err := ssh.Run(); err != nil {
		return nil, err
	}
	now, text := sender.Now(), bytes.TrimSpace(out.Bytes())
	s := &SharedState{}
	if err := jsonform.Unmarshal(text[bytes.LastIndexByte(text, '\n')+1:], s); err != nil { // A login script may print lines before it.
		return nil, err
	}
	for _, l := range s.State.Ledgers {
		if l.IsValid() {
			l.Shift(now - s.Now)
		}
	}
	return s, nil
}
