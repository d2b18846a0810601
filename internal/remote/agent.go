package remote

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// Verb is the command of urbdadm that calls Serve.
const Verb = "init-node"

// FormerVerbs are the names by which release 0.6 starts the agent for a service and for a schedule.
var FormerVerbs = []string{"service-node", "repeater-node"}

// A Handler does the steps of one feature. Its reply is sent even if it fails.
type Handler func(caller release.Level, request []byte) (reply any, err error)

// Handle returns the handler of a feature with these types of requests and replies.
func Handle[Request, Reply any](do func(caller release.Level, q *Request, r *Reply) error) Handler {
	return func(caller release.Level, text []byte) (any, error) {
		q, r := new(Request), new(Reply)
		if err := jsonform.Unmarshal(text, q); err != nil {
			return r, fmt.Errorf("the request is not understood: %w", err)
		}
		return r, do(caller, q, r)
	}
}

// Serve answers the requests of a Session until in ends.
func Serve(in io.Reader, out io.Writer, handlers map[Feature]Handler) error {
	for requests := jsonform.NewReader(in); ; {
		var text jsontext.Value
		var q head
		err := requests.Read(&text)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = jsonform.Unmarshal(text, &q)
		}
		if err != nil {
			return fmt.Errorf("this command is for urbdadm to run through ssh, and does not understand its input: %w", err)
		}
		reply, err := answer(q, text, handlers[q.Feature])
		if err := send(out, reply, err); err != nil {
			return err
		}
	}
}

func answer(q head, text []byte, handler Handler) (reply any, _ error) {
	if err := release.Accept("the machine on which you ran the command", q.Level); err != nil {
		return struct{}{}, err
	}
	switch {
	case handler == nil:
		return struct{}{}, fmt.Errorf("this agent does not serve the feature %.64q. Run the command on the node itself", q.Feature)
	case os.Geteuid() != 0:
		return struct{}{}, errors.New("this needs root. Run the command as root, or have ssh log in as root")
	}
	return handler(q.Level, text)
}

func send(out io.Writer, reply any, failure error) error {
	h := head{Level: release.Current}
	if failure != nil {
		h.Error = failure.Error()
	}
	m, err := compose(reply, h)
	if err != nil {
		return err
	}
	text, err := jsonform.Marshal(m)
	if err == nil {
		_, err = fmt.Fprintf(out, "\n%s%s\n", replyMark, text)
	}
	return err
}
