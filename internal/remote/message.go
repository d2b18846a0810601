package remote

import (
	"encoding/json/jsontext"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// replyMark begins each reply. A login script may print other lines.
const replyMark = "urbd-init-reply "

// A Feature names the handler that a request is for.
type Feature string

// These are the features that have a handler.
const (
	Provision Feature = "provision" // init, apply and destroy
	Service   Feature = "service"   // service and move
	Schedule  Feature = "schedule"  // backup --every
	Notify    Feature = "notify"
	Undo      Feature = "undo" // snapshot and rollback
)

// head is what the messages of all features have.
type head struct {
	Level   release.Level `json:"Level"`
	Feature Feature       `json:"Feature,omitempty"` // Only a request has it.
	Error   string        `json:"Error,omitempty"`   // Only a reply has it.
}

// A message is a request or a reply, by its keys.
type message map[string]jsontext.Value

// compose returns a message with the keys of all parts.
func compose(parts ...any) (message, error) {
	m := message{}
	for _, part := range parts {
		text, err := jsonform.Marshal(part)
		if err == nil {
			err = jsonform.Unmarshal(text, &m)
		}
		if err != nil {
			return nil, err
		}
	}
	return m, nil
}
