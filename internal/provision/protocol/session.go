package protocol

import (
	"io"

	"github.com/urbd/urbd/internal/remote"
)

// Session is the connection to the agent of one node.
type Session struct{ *remote.Session }

// Open starts the agent on a host.
func Open(host string, stderr io.Writer) (*Session, error) {
	s, err := remote.Open(host, remote.Provision, stderr)
	if err != nil {
		return nil, err
	}
	return &Session{s}, nil
}

// Call sends a request and waits for its reply. The error names the node.
func (s *Session) Call(q Request) (*Reply, error) {
	r := &Reply{}
	if err := s.Ask(q, r); err != nil {
		return nil, err
	}
	return r, nil
}
