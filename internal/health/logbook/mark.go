package logbook

import "github.com/rs/zerolog"

// A Topic says what a log line is about. Health uses it to attach the line to a matching problem, and the daemon uses
// it to drop the entries whose cause has been fixed.
type Topic string

// The topics.
const (
	DiskError   Topic = "disk-error"   // A lower disk has failed a request.
	Stranger    Topic = "stranger"     // A connection has come from an address that is not configured for any peer, and was refused.
	Handler     Topic = "handler"      // A handler could not be run, or has not fenced.
	StateFile   Topic = "state-file"   // A file in /var/lib/urbd could not be written.
	DamagedFile Topic = "damaged-file" // A stored file was refused, and the daemon has gone on without it.
)

// A Mark says what a warning or an error means for health. The call that logs the line adds it:
//
//	log.Warn().EmbedObject(logbook.Finding.About(logbook.DiskError)).Msg("the lower disk has failed a request")
//
// Without a Mark, an error is a Finding and a warning is a Note.
type Mark struct {
	weight string
	topic  Topic
	next   string
}

// These are the three weights. They say whether a line enters the Book, the daemon's list of recent warnings and errors
// that "urbdadm health" reads, and whether it changes the health level (ok, warning or critical).
var (
	// Shown makes no entry in the Book. It is for a problem that health detects from the daemon's state, and so reports
	// for exactly as long as the problem lasts.
	Shown = Mark{weight: "shown"}
	// Note makes an entry that health lists, but that does not change the health level. It is for an event that
	// endangers no data and no service, or whose lasting consequence health detects by itself.
	Note = Mark{weight: "note"}
	// Finding counts against the health of the resource for ErrorWindow.
	Finding = Mark{weight: "finding"}
)

// Fields are the fields that a Mark adds to a line. A log for people may leave them out.
var Fields = []string{weightField, topicField, nextField}

const weightField, topicField, nextField = "weight", "topic", "next"

// About returns m with a topic.
func (m Mark) About(topic Topic) Mark {
	m.topic = topic
	return m
}

// Then returns m with what an administrator should do.
func (m Mark) Then(next string) Mark {
	m.next = next
	return m
}

// MarshalZerologObject implements zerolog.LogObjectMarshaler. The zero Mark adds nothing.
func (m Mark) MarshalZerologObject(e *zerolog.Event) {
	if m.weight != "" {
		e.Str(weightField, m.weight)
	}
	if m.topic != "" {
		e.Str(topicField, string(m.topic))
	}
	if m.next != "" {
		e.Str(nextField, m.next)
	}
}
