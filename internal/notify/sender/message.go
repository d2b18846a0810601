package sender

import (
	"fmt"
	"sort"
	"strings"
	"unicode"

	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/prose"
)

// A Message is what is sent. A program gets it as JSON, and so does a URL with that format.
type Message struct {
	Node    string `json:"node"`
	Level   string `json:"level"` // The worst level in News, where an end counts as ok.
	Subject string `json:"subject"`
	Text    string `json:"text"` // It begins with the subject, because chat servers show only this field.
	News    []Item `json:"news"`

	isTest          bool
	hasOpenFindings bool // Some node has a finding that lasts, whether or not it is in News.
}

// An Item is one alert in a message.
type Item struct {
	Change alerts.Change `json:"change"`
	Level  string        `json:"level"`
	Since  int64         `json:"since"` // When the node first saw it, in seconds since 1970.
	alerts.Details
}

// maxInText limits the items that the text spells out, as when a node with a thousand resources is lost.
const maxInText = 20

// oneLine leaves no character that could begin a header or steer a terminal, and limits the length.
func oneLine(text string, longest int) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	line := []rune(strings.Join(words, " "))
	if len(line) > longest {
		return string(line[:longest]) + "..."
	}
	return string(line)
}

func plain(node string, level alerts.Level, headline, body string) Message {
	node = oneLine(node, 255)
	subject := oneLine(fmt.Sprintf("urbd on %s: %s", node, headline), 200)
	return Message{Node: node, Level: level.String(), Subject: subject, Text: subject + "\n\n" + body, News: []Item{}}
}

// Test returns the message that an administrator asks for.
func Test(node string) Message {
	m := plain(node, alerts.OK, "test", "This is a test. Messages of this machine reach you.\n")
	m.isTest = true
	return m
}

// withoutSubject returns the message's text, or a shortened one, for a receiver that shows the subject by itself.
func (m Message) withoutSubject(text string) string {
	return strings.TrimPrefix(text, m.Subject+"\n\n")
}

// shortened returns the text, or as much of it as fits. A text that is cut begins with the headlines, so that the
// details of the first alert do not crowd out the others.
func (m Message) shortened(fits func(string) bool) string {
	if fits(m.Text) {
		return m.Text
	}
	var headlines string
	if len(m.News) > 1 {
		for _, i := range m.News[:min(len(m.News), maxInText)] {
			headlines += oneLine(i.headline(), 200) + "\n"
		}
		headlines += "\n"
	}
	whole := []rune(m.Subject + "\n\n" + headlines + m.withoutSubject(m.Text))
	cut := func(length int) string {
		return string(whole[:length]) + "...\n\nThe rest is cut off. 'urbdadm health' shows what is wrong now.\n"
	}
	return cut(sort.Search(len(whole), func(length int) bool { return !fits(cut(length + 1)) }))
}

// compose returns the message for the result of Ledger.Due.
func compose(node string, due []alerts.Item) Message {
	if len(due) == 0 {
		return plain(node, alerts.OK, "messages work again", "An earlier message of this machine has failed. Another node sends its news, or has sent them.\n")
	}
	var items []Item
	var body strings.Builder
	for n, d := range due {
		i := Item{d.Change, d.Level.String(), int64(d.At / 1000), d.Details}
		for _, text := range []*string{&i.Resource, &i.Kind, &i.About, &i.Reason, &i.Risk, &i.Next} {
			*text = oneLine(*text, 1000)
		}
		if d.Change.IsEnd() {
			i.Risk, i.Next = "", ""
		}
		items = append(items, i)
		if n < maxInText {
			body.WriteString(i.paragraph())
		}
	}
	if len(items) > maxInText {
		fmt.Fprintf(&body, "This text leaves out %d more.\n", len(items)-maxInText)
	}
	headline := items[0].headline()
	if len(items) > 1 {
		headline += fmt.Sprintf(", and %d more", len(items)-1)
	}
	m := plain(node, due[0].Urgency(), headline, strings.TrimSpace(body.String())+"\n")
	m.News = items
	return m
}

func (i *Item) headline() string {
	what := strings.TrimSpace(i.Resource + " " + i.Kind)
	if i.About != "" {
		what += " (" + i.About + ")"
	}
	level := strings.ToUpper(i.Level)
	switch i.Change {
	case alerts.Worse:
		return "now " + level + ": " + what
	case alerts.Lasts:
		return "still " + level + ": " + what
	case alerts.Ended:
		return "ended: " + what
	case alerts.Passed:
		return "came and went: " + what
	}
	return level + ": " + what
}

func (i *Item) paragraph() string {
	lines := [][2]string{{"reason", i.Reason}, {"risk", i.Risk}, {"next", i.Next}}
	if i.Change.IsEnd() {
		lines[0][0] = "was"
	}
	if i.Change != alerts.Happened {
		lines = append(lines, [2]string{"began", prose.DateWithZone(i.Since)})
	}
	text := i.headline() + "\n"
	for _, line := range lines {
		if line[1] != "" {
			text += fmt.Sprintf("%8s: %s\n", line[0], line[1])
		}
	}
	return text + "\n"
}
