package provision

import (
	"cmp"
	"io"

	"github.com/urbd/urbd/internal/remote"
)

// session is the way to the agent of one node.
type session struct{ *remote.Session }

func openSession(n *Node, stderr io.Writer) (*session, error) {
	s, err := remote.Open(n.Host, "init-node", stderr)
	if err != nil {
		return nil, err
	}
	return &session{s}, nil
}

// ask sends a request and waits for its reply. The error names the node.
func (s *session) ask(q request) (*reply, error) {
	q.Version = cmp.Or(q.Version, protocolVersion)
	r := &reply{}
	if err := s.Ask(q, r); err != nil {
		return nil, err
	}
	return r, nil
}
