// Package remote is how a command of urbdadm reaches the agent on each node.
//
//	Open --ssh HOST urbdadm init-node--> Serve --> the Handler of a Feature
//
// Requests and replies are lines of JSON on the standard input and output of ssh. Each is one object, which has the keys
// of a head beside those of the feature. The first exchange is the hello: it has both levels, and must change nothing.
//
// A command that needs no agent calls SSH itself, which is the only place that runs ssh.
package remote

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// A Session is the way to the agent of one node. It lasts for the whole run, so that ssh asks for a password only once.
type Session struct {
	Host    string
	IsLocal bool          // The agent runs on this machine, without ssh.
	Level   release.Level // It is that of the agent, from its first reply on.

	feature Feature
	process Command
	in      io.WriteCloser
	out     *bufio.Reader
	wait    func() error // It waits for the end of the process, and may be called again.
	isLost  bool
}

// IsThisMachine reports whether host is the name that uname gives, with or without its domain.
func IsThisMachine(host string) bool {
	own, err := os.Hostname()
	short, _, _ := strings.Cut(own, ".")
	return err == nil && (host == own || host == short)
}

// Open starts the agent of a host, which may be written as user@host.
func Open(host string, feature Feature, stderr io.Writer) (s *Session, err error) {
	name := host[strings.LastIndexByte(host, '@')+1:]
	s = &Session{Host: host, feature: feature, IsLocal: IsThisMachine(name) && os.Geteuid() == 0 && !HasRelay()}
	if s.IsLocal {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		s.process = Command{Cmd: exec.Command(self, Verb)}
	} else {
		s.process = SSH(context.Background(), host, Lasting, Verb)
	}
	s.process.Stderr = stderr
	if s.in, err = s.process.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := s.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.out, s.wait = bufio.NewReader(out), sync.OnceValue(s.process.Wait)
	if err := s.process.Start(); err != nil {
		return nil, fmt.Errorf("%s: %w", host, err)
	}
	return s, nil
}

// Ask sends a request and waits for its reply, which is also filled in if the step has failed. Each error names the node.
func (s *Session) Ask(request, reply any) error {
	q, err := compose(request, head{Level: release.Current, Feature: s.feature})
	if err != nil {
		return err
	}
	if err := jsonform.Write(s.in, q); err != nil {
		return s.lost()
	}
	for {
		line, err := s.out.ReadBytes('\n')
		if err != nil {
			return s.lost()
		}
		if text, isReply := bytes.CutPrefix(line, []byte(replyMark)); isReply {
			return s.take(text, reply)
		}
	}
}

func (s *Session) take(text []byte, reply any) error {
	var h head
	if err := jsonform.Unmarshal(text, &h); err != nil {
		return fmt.Errorf("%s: the reply is not understood: %w", s.Host, err)
	}
	s.Level = h.Level
	if err := release.Accept(s.Host, s.Level); err != nil {
		return err
	}
	if err := jsonform.Unmarshal(text, reply); err != nil {
		return fmt.Errorf("%s: the reply is not understood: %w", s.Host, err)
	}
	if h.Error != "" {
		return fmt.Errorf("%s: %s", s.Host, h.Error)
	}
	return nil
}

// lost explains why the agent has ended.
func (s *Session) lost() error {
	err, hasAnswered := s.Close(), s.Level != 0
	s.isLost = true
	switch {
	case errors.Is(err, ErrNoSSH) && HasRelay():
		return fmt.Errorf("%s: %w. Bring that node back", s.Host, err)
	case errors.Is(err, ErrNoSSH) && hasAnswered:
		return fmt.Errorf("%s: %w. The connection was lost, so check that the node runs, and that 'ssh %[1]s true' works from here", s.Host, err)
	case errors.Is(err, ErrNoSSH):
		return fmt.Errorf("%s: %w. 'ssh %[1]s true' has to work from here, as root", s.Host, err)
	case errors.Is(err, ErrNoUrbdadm):
		return fmt.Errorf("%s: %w", s.Host, ErrNoUrbdadm)
	case hasAnswered:
		return fmt.Errorf("%s: urbdadm has ended there without an answer (%v). It was killed or has crashed. Check that node's log", s.Host, err)
	}
	return fmt.Errorf("%s: urbdadm has ended there without an answer (%v). Install the same release of urbd on every node", s.Host, err)
}

// IsLost reports whether a request has had no reply. Nothing is known of how far its step has come.
func (s *Session) IsLost() bool { return s.isLost }

// Kill ends a session that hangs, so that Ask returns. Close is still needed.
func (s *Session) Kill() { _ = s.process.Process.Kill() } // It may have ended just now.

// Close ends the agent. Further calls have the same result.
func (s *Session) Close() error {
	s.in.Close() // The agent ends when its input does.
	return s.wait()
}
