// Package remote is how a command of urbdadm reaches its agents on the nodes.
//
//	Open --ssh HOST urbdadm VERB--> Serve
//
// Requests and replies are lines of JSON on the standard input and output of ssh. A command that needs no agent calls SSH
// itself, which is the only place that runs ssh.
package remote

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// replyMark begins each reply. A login script may print other lines.
const replyMark = "urbd-init-reply "

// A Session is the way to the agent of one node. It lasts for the whole run, so that ssh asks for a password only once.
type Session struct {
	Host    string
	IsLocal bool // The agent runs on this machine, without ssh.

	process Command
	in      io.WriteCloser
	out     *bufio.Reader
}

// isThisMachine reports whether host is the name that uname gives, with or without its domain.
func isThisMachine(host string) bool {
	own, err := os.Hostname()
	short, _, _ := strings.Cut(own, ".")
	return err == nil && (host == own || host == short)
}

// Open starts "urbdadm verb" on a host, which may be written as user@host.
func Open(host, verb string, stderr io.Writer) (s *Session, err error) {
	name := host[strings.LastIndexByte(host, '@')+1:]
	s = &Session{Host: host, IsLocal: isThisMachine(name) && os.Geteuid() == 0 && !HasRelay()}
	if s.IsLocal {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		s.process = Command{Cmd: exec.Command(self, verb)}
	} else {
		s.process = SSH(context.Background(), host, Lasting, verb)
	}
	s.process.Stderr = stderr
	if s.in, err = s.process.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := s.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.out = bufio.NewReader(out)
	if err := s.process.Start(); err != nil {
		return nil, fmt.Errorf("%s: %w", host, err)
	}
	return s, nil
}

// Ask sends a request and waits for its reply. A reply with a field Error that is not empty is returned as an error.
// Each error names the node.
func (s *Session) Ask(request, reply any) error {
	if err := json.NewEncoder(s.in).Encode(request); err != nil {
		return s.lost()
	}
	for {
		line, err := s.out.ReadString('\n')
		if err != nil {
			return s.lost()
		}
		text, ok := strings.CutPrefix(line, replyMark)
		if !ok {
			continue
		}
		var failure struct{ Error string }
		if err := errors.Join(json.Unmarshal([]byte(text), reply), json.Unmarshal([]byte(text), &failure)); err != nil {
			return fmt.Errorf("%s: the reply is not understood: %w", s.Host, err)
		}
		if failure.Error != "" {
			return fmt.Errorf("%s: %s", s.Host, failure.Error)
		}
		return nil
	}
}

// lost explains why the agent has ended.
func (s *Session) lost() error {
	err := s.Close()
	switch {
	case errors.Is(err, ErrNoSSH) && HasRelay():
		return fmt.Errorf("%s: %w. Bring that node back", s.Host, err)
	case errors.Is(err, ErrNoSSH):
		return fmt.Errorf("%s: %w. 'ssh %[1]s true' has to work from here, as root", s.Host, err)
	case errors.Is(err, ErrNoUrbdadm):
		return fmt.Errorf("%s: %w", s.Host, ErrNoUrbdadm)
	}
	return fmt.Errorf("%s: urbdadm has ended there without an answer (%v). Install the same release of urbd on every node", s.Host, err)
}

// Kill ends a session that hangs, so that Ask returns. Close is still needed.
func (s *Session) Kill() { _ = s.process.Process.Kill() } // It may have ended just now.

// Close ends the agent.
func (s *Session) Close() error {
	s.in.Close() // The agent ends when its input does.
	return s.process.Wait()
}

// Serve answers the requests of a Session until in ends.
func Serve[Request, Reply any](in io.Reader, out io.Writer, answer func(*Request) Reply) error {
	for requests := json.NewDecoder(in); ; {
		var q Request
		if err := requests.Decode(&q); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("this command is for urbdadm to run through ssh, and does not understand its input: %w", err)
		}
		text, err := json.Marshal(answer(&q))
		if err == nil {
			_, err = fmt.Fprintf(out, "\n%s%s\n", replyMark, text)
		}
		if err != nil {
			return err
		}
	}
}
