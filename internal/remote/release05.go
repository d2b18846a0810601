package remote

import (
	"encoding/json/jsontext"

	"github.com/urbd/urbd/internal/jsonform"
)

// This file is for release 0.5 only. It has an agent with a verb of its own for each feature, tells no level, and goes by
// the keys below.

// verbOf05 has the verb with which a session begins, because the level of the node is not known yet.
var verbOf05 = map[Feature]string{Provision: Verb, Service: "service-node", Schedule: "repeater-node"}

// VerbsOf05 are further names of Verb.
var VerbsOf05 = []string{verbOf05[Service], verbOf05[Schedule]}

func featureOf05(verb string) Feature {
	for feature, own := range verbOf05 {
		if own == verb {
			return feature
		}
	}
	return ""
}

func (m message) completeRequestFor05() {
	m.setTrue("KnowsChecks")
	m["Version"] = jsontext.Value("1")
	if m["Change"] != nil {
		m["Version"] = jsontext.Value("2")
	}
}

func (m message) completeReplyFor05() {
	m.setTrue("HasFences")
	m.setTrue("CanWatch")
	m.setTrue("Survey", "Encrypts")
	m.setTrue("Change", "Inspection", "Encrypts")
}

// setTrue sets the key at the end of a path, if the message has the objects on the way.
func (m message) setTrue(path ...string) {
	var inner message
	if len(path) == 1 {
		m[path[0]] = jsontext.Value("true")
	} else if jsonform.Unmarshal(m[path[0]], &inner) == nil && inner != nil {
		inner.setTrue(path[1:]...)
		m[path[0]], _ = jsonform.Marshal(inner) // Its values have just been read.
	}
}

func requestHasMarksOf05(text []byte) bool {
	var m message
	return jsonform.Unmarshal(text, &m) == nil && (m["KnowsChecks"] != nil || m["Anew"] != nil || m["Need"] != nil)
}

// replyHasMarksOf05 is false too for an agent of 0.5 that has surveyed an earlier daemon.
func replyHasMarksOf05(text []byte) bool {
	var r struct {
		HasFences, CanWatch bool
		Survey              struct{ Encrypts bool }
		Change              struct{ Inspection struct{ Encrypts bool } }
	}
	return jsonform.Unmarshal(text, &r) == nil && (r.HasFences || r.CanWatch || r.Survey.Encrypts || r.Change.Inspection.Encrypts)
}
