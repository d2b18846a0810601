package servicefile

import "github.com/urbd/urbd/internal/jsonform"

// A Note is what a promoter tells the other nodes, by way of the daemons. The zero value stands for a node on which no
// promoter is at work.
type Note struct {
	IsReady bool `json:"ready,omitempty"` // The node would take the service over.
	// WhyNotReady says why it is not ready, if an administrator has to see to that.
	WhyNotReady string `json:"objection,omitempty"`
	HasFailed   bool   `json:"failed,omitempty"` // The service has failed there lately.
	// Tenures are the newest of its history.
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

// Encode returns the note in at most limit bytes. It leaves out the oldest stays for that, and then the objection's end.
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
