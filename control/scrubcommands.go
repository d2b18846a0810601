package control

import (
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
)

// scrubber is a Backend that runs scrubs. Its methods return at once.
type scrubber interface {
	BeginScrub(resource string, o ScrubOptions, anew bool) Result
	StopScrub(resource string) Result
	// Scrubs returns the JSON of genl.ResourceFacts.Scrubs.
	Scrubs(resource string) string
}

// scrub answers CmdScrub and CmdGetScrubs. Both replies have what is known of the scrubs afterwards.
func (q *request) scrub() Result {
	backend, ok := q.backend.(scrubber)
	if !ok {
		return Fail(genl.ErrInvalidRequest, "this daemon runs no scrubs")
	}
	r := OK()
	if q.m.Command == genl.CmdScrub {
		r = q.changeScrub(backend)
	}
	q.reply.Put(&genl.ResourceFacts{Scrubs: backend.Scrubs(q.res.Name)})
	return r
}

func (q *request) changeScrub(backend scrubber) Result {
	var p genl.ScrubParms
	_, err := q.m.Get(&p)
	if r := q.decoded(err); !r.Succeeded() {
		return r
	}
	if p.Stop {
		return backend.StopScrub(q.res.Name)
	}
	var o ScrubOptions
	if err := jsonform.Unmarshal([]byte(p.Options), &o); err != nil {
		return Fail(genl.ErrInvalidRequest, "the options of the scrub: %v", err)
	}
	return backend.BeginScrub(q.res.Name, o, p.Anew)
}
