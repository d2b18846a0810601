package servicefile

import "github.com/urbd/urbd/internal/jsonform"

// A Note is the status that a promoter sends to the other nodes, through the daemons. The zero value stands for a node
// without a running promoter.
type Note struct {
	IsReady bool `json:"ready,omitempty"` // The node would take the service over.
	// WhyNotReady is set if the node is not ready for a reason that an administrator has to fix.
	WhyNotReady string `json:"objection,omitempty"`
	HasFailed   bool   `json:"failed,omitempty"` // The service has failed there lately.
	// Tenures is the newest part of the node's history.
	Tenures []Tenure `json:"stays,omitempty"`
}

// ParseNote decodes genl.ConnectionFacts.ServiceNote. It returns nil for a peer that has sent no note.
func ParseNote(text string) *Note {
	if text == "" {
		return nil
	}
	var n Note
	if jsonform.Unmarshal([]byte(text), &n) != nil {
		return &Note{}
	}
	return &n
}

// Encode returns the note in at most limit bytes. To fit, it drops the oldest tenures, and then shortens WhyNotReady.
func (n Note) Encode(limit int) string {
	for {
		text, err := jsonform.Marshal(n)
		switch {
		case err != nil:
			panic(err)
		case len(text) <= limit:
			return string(text)
		case len(n.Tenures) > 1:
			n.Tenures = n.Tenures[1:]
		case n.WhyNotReady != "":
			n.WhyNotReady = n.WhyNotReady[:len(n.WhyNotReady)/2]
		default:
			n.Tenures = nil
		}
	}
}
