package replication

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// testdata/commands.txt has each command's answer in each state of two nodes, in DRBD's numbers. "ask" stands for a
// request to the peer, and "begin" for a change that has started. URBD_COMMANDS=write regenerates the file.
func TestCommandsInAllStates(t *testing.T) {
	var b strings.Builder
	for _, cmd := range []struct {
		name string
		kind CmdKind
	}{
		{"primary", CmdPrimary}, {"secondary", CmdSecondary}, {"disconnect", CmdDisconnect}, {"detach", CmdDetach}, {"outdate", CmdOutdate},
		{"invalidate", CmdInvalidate}, {"invalidate-remote", CmdInvalidatePeer}, {"verify", CmdVerify},
	} {
		for _, role := range []state.Role{state.Secondary, state.Primary} {
			for _, conn := range []state.Conn{state.StandAlone, state.Connecting, state.Connected} {
				for repl := state.Off; repl <= state.Behind; repl++ {
					if (conn == state.Connected) == (repl >= state.Established) {
						table(t, &b, cmd.name, cmd.kind, role, conn, repl)
					}
				}
			}
		}
	}
	name := filepath.Join("testdata", "commands.txt")
	if os.Getenv("URBD_COMMANDS") == "write" {
		if err := os.WriteFile(name, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if got := b.String(); got != string(want) {
		for i, line := range strings.Split(got, "\n") {
			if old := strings.Split(string(want), "\n"); i >= len(old) || old[i] != line {
				t.Fatalf("%s:%d is now\n%s", name, i+1, line)
			}
		}
		t.Fatalf("%s has more lines than there are", name)
	}
}

var knownDisks = []state.Disk{state.Diskless, state.Inconsistent, state.Outdated, state.DUnknown, state.Consistent, state.UpToDate}

// table writes the answers for all pairs of disks: a line per disk of ours, a column per
// disk of the peer's.
func table(t *testing.T, b *strings.Builder, name string, kind CmdKind, role state.Role, conn state.Conn, repl state.Repl) {
	var lines []string
	for _, mine := range knownDisks {
		line, some := fmt.Sprintf("%14v", mine), false
		for _, theirs := range knownDisks {
			cell := answerIn(t, kind, role, conn, repl, mine, theirs)
			line += fmt.Sprintf(" %12s", cell)
			some = some || cell != "."
		}
		if some {
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return
	}
	at := conn.String()
	if conn == state.Connected {
		at = repl.String()
	}
	fmt.Fprintf(b, "%s, %v, %s\n%14s", name, role, at, "")
	for _, d := range knownDisks {
		fmt.Fprintf(b, " %12v", d)
	}
	fmt.Fprintf(b, "\n%s\n\n", strings.Join(lines, "\n"))
}

// answerIn returns what a command answers in a state, "." where there is no such state.
func answerIn(t *testing.T, kind CmdKind, role state.Role, conn state.Conn, repl state.Repl, mine, theirs state.Disk) string {
	if mine == state.DUnknown {
		return "."
	}
	want := resource.State{Role: role, Volumes: make([]resource.Volume, 1)}
	want.Conns[0] = resource.Connection{State: conn, Known: true}
	want.Volumes[0].Disk = mine
	want.Volumes[0].Peers[0] = resource.PeerDevice{Repl: repl, Disk: theirs, Known: true}
	var clean resource.State
	want.CopyTo(&clean)
	clean.Sanitize84(&want)
	if clean.Volumes[0] != want.Volumes[0] {
		return "."
	}
	r := newRig(t)
	r.net.VerifyAlg = "crc32c"
	r.start(ResOpts{})
	if mine != state.Diskless {
		r.attach()
	}
	if conn == state.Connected {
		r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	} else if conn != state.StandAlone {
		r.command(Command{Kind: CmdConnect, Peer: rigPeer})
	}
	var s resource.State
	r.c.state(&s)
	s.Role, s.Conns[0].State = role, conn
	s.Volumes[0].Disk, s.Volumes[0].Peers[0].Disk, s.Volumes[0].Peers[0].Repl = mine, theirs, repl
	r.c.install(&s)
	id := r.command(Command{Kind: kind, Peer: rigPeer})
	switch {
	case r.answers[id] > 0:
		return fmt.Sprint(int32(r.replies[id]))
	case r.n().pendingChange != nil:
		return "ask"
	}
	return "begin"
}
