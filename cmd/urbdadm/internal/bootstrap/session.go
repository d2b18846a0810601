package bootstrap

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

// remoteCommand is all that the shell of a node gets to see.
const remoteCommand = `sh -c 'PATH="$PATH:/usr/local/sbin:/usr/sbin" exec urbdadm init-node'`

// errNoSSH says that a node was not reached, or has been lost.
var errNoSSH = errors.New("ssh has failed")

// session is the way to the agent of one node. It lasts for the whole run, so that ssh asks
// for a password only once.
type session struct {
	host    string
	local   bool
	process *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
}

// isThisMachine reports whether host is the name that uname gives, with or without its domain.
func isThisMachine(host string) bool {
	own, err := os.Hostname()
	short, _, _ := strings.Cut(own, ".")
	return err == nil && (host == own || host == short)
}

func openSession(n *Node, stderr io.Writer) (s *session, err error) {
	s = &session{host: n.Host, local: isThisMachine(n.name()) && os.Geteuid() == 0}
	if s.local {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		s.process = exec.Command(self, "init-node")
	} else {
		s.process = exec.Command("ssh", "-T", "-o", "ConnectTimeout=20", "-o", "ServerAliveInterval=15", "--", n.Host, remoteCommand)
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
		return nil, fmt.Errorf("%s: %w; this command needs the program ssh: install it", n.Host, err)
	}
	return s, nil
}

// ask sends a request and waits for its reply. The error names the node.
func (s *session) ask(q request) (*reply, error) {
	q.Version = cmp.Or(q.Version, protocolVersion)
	if err := json.NewEncoder(s.in).Encode(q); err != nil {
		return nil, s.lost()
	}
	for {
		line, err := s.out.ReadString('\n')
		if err != nil {
			return nil, s.lost()
		}
		text, ok := strings.CutPrefix(line, replyMark)
		if !ok {
			continue
		}
		r := &reply{}
		if err := json.Unmarshal([]byte(text), r); err != nil {
			return nil, fmt.Errorf("%s: the reply is not understood: %w", s.host, err)
		}
		if r.Error != "" {
			return nil, fmt.Errorf("%s: %s", s.host, r.Error)
		}
		return r, nil
	}
}

// lost explains why the agent has ended.
func (s *session) lost() error {
	const sshFailed, notFound = 255, 127
	err := s.close()
	exit, _ := errors.AsType[*exec.ExitError](err)
	switch {
	case exit != nil && exit.ExitCode() == sshFailed:
		return fmt.Errorf("%s: %w. 'ssh %[1]s true' has to work from here, as root", s.host, errNoSSH)
	case exit != nil && exit.ExitCode() == notFound:
		return fmt.Errorf("%s: urbdadm was not found there: install urbd on every node", s.host)
	}
	return fmt.Errorf("%s: urbdadm has ended there without an answer (%v). Install the same release of urbd on every node", s.host, err)
}

func (s *session) close() error {
	s.in.Close() // The agent ends when its input does.
	return s.process.Wait()
}
