package control

import (
	"encoding/json/jsontext"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
)

// serviceNoteSender is a Backend that passes the notes of a promoter on to the peers.
type serviceNoteSender interface {
	TellService(resource string, note jsontext.Value) Result
}

// hinter is a Backend that reports when the facts of a resource may have changed. No Event reports that.
type hinter interface {
	SubscribeToHints(hint func(resource string))
}

// hint wakes the promoter of a resource, if it has one.
func (c *Control) hint(resource string) {
	if c.server == nil || c.ended.Load() {
		return
	}
	if err := c.server.Hint(resource); err != nil && c.lost != nil {
		c.lost(err)
	}
}

// tellService answers CmdTellService. It needs only the name of the resource, which spares an idle engine a snapshot.
func (q *request) tellService() Result {
	backend, ok := q.backend.(serviceNoteSender)
	if !ok {
		return Fail(genl.ErrInvalidRequest, "this daemon passes on no notes of a service")
	}
	var p genl.ServiceParms
	_, err := q.m.Get(&p)
	if r := q.decoded(err); !r.Succeeded() {
		return r
	}
	note, err := jsonform.Marshal(jsontext.Value(p.Note)) // That is what goes on the wire, and it escapes some characters.
	if err != nil || len(note) > genl.MaxServiceNote {
		return Fail(genl.ErrInvalidRequest, "the note of the service is no JSON, or has more than %d bytes", genl.MaxServiceNote)
	}
	return backend.TellService(q.id.ResourceName, note)
}
