package sender

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
)

// This file has a mock of each receiver, by the rules that its makers publish. The mocks stand behind one proxy on
// loopback, so the URLs can have the real host names.

// No test may reach a real receiver, even if the code under test ignores its proxy.
func init() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("the tests resolve no names")
	}}
	for _, name := range []string{"http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"} {
		os.Unsetenv(name)
	}
}

// A display is what a receiver makes of a request.
type display struct {
	status int
	answer string
	text   string   // What a reader sees. It is empty if nothing is shown.
	markup []string // The parts that have become formatting, a link or a mention.
	signal string   // The priority, or the kind of ping.
}

type receiver func(r *http.Request, body []byte) display

func refusal(status int, answer string) display { return display{status: status, answer: answer} }

func characters(text string) int { return len(utf16.Encode([]rune(text))) }

func findAll(pattern, text string) []string {
	return regexp.MustCompile(pattern).FindAllString(text, -1)
}

const emphasis = `\*[^*\n]+\*|_[^_\n]+_|~[^~\n]+~|` + "`[^`\n]+`"

// withCodeBlocks returns what is shown of a text, and its markup outside of code blocks.
func withCodeBlocks(text, pattern string) (shown string, markup []string) {
	parts := strings.Split(text, "```")
	for i, part := range parts {
		if i%2 == 0 || i == len(parts)-1 {
			markup = append(markup, findAll(pattern, part)...)
		}
	}
	return strings.Join(parts, ""), markup
}

func slack(_ *http.Request, body []byte) display {
	var m struct {
		Text   string
		Mrkdwn *bool
	}
	if json.Unmarshal(body, &m) != nil {
		return refusal(400, "invalid_payload")
	} else if m.Text == "" {
		return refusal(400, "no_text")
	}
	d := display{status: 200, answer: "ok", markup: findAll(`<[^>]*>`, m.Text)}
	if m.Mrkdwn == nil || *m.Mrkdwn {
		d.markup = append(d.markup, findAll(emphasis, m.Text)...)
	}
	if characters(m.Text) > 4000 {
		d.markup = append(d.markup, "a split into several messages")
	}
	d.text = strings.NewReplacer("&amp;", "&", "&lt;", "<", "&gt;", ">").Replace(m.Text)
	return d
}

func discord(r *http.Request, body []byte) display {
	var m struct {
		Content, Text string
		Allowed       *struct{ Parse []string } `json:"allowed_mentions"`
	}
	err := json.Unmarshal(body, &m)
	if strings.HasSuffix(r.URL.Path, "/slack") {
		m.Content, m.Allowed = m.Text, nil
	}
	switch {
	case err != nil || r.Header.Get("Content-Type") != "application/json" || m.Content == "":
		return refusal(400, `{"message": "Cannot send an empty message", "code": 50006}`)
	case characters(m.Content) > 2000:
		return refusal(400, `{"content": ["Must be 2000 or fewer in length."]}`)
	}
	d := display{status: 204, signal: "unconfirmed"}
	if r.URL.Query().Get("wait") == "true" {
		d = display{status: 200, answer: `{"id": "1"}`}
	}
	d.text, d.markup = withCodeBlocks(m.Content, emphasis+`|\[.*\]\(.*\)`)
	if m.Allowed == nil || len(m.Allowed.Parse) > 0 {
		d.markup = append(d.markup, findAll(`@everyone|@here|<@&?\d+>`, m.Content)...)
	}
	return d
}

// teams is the template of Workflows, which answers before it looks at the body.
func teams(_ *http.Request, body []byte) display {
	type element struct{ Type, Text string }
	var m struct {
		Type        string
		Attachments []struct {
			ContentType string
			Content     struct {
				Type, Version string
				Body          []struct {
					element
					Inlines []element
				}
			}
		}
	}
	d := display{status: 202}
	if json.Unmarshal(body, &m) != nil || m.Type != "message" || 2*characters(string(body)) > 28<<10 {
		return d
	}
	for _, a := range m.Attachments {
		if a.ContentType != "application/vnd.microsoft.card.adaptive" || a.Content.Type != "AdaptiveCard" || a.Content.Version == "" {
			continue
		}
		for _, block := range a.Content.Body {
			d.markup = append(d.markup, findAll(emphasis+`|\[.*\]\(.*\)`, block.Text)...)
			d.text += block.Text
			for _, run := range block.Inlines {
				if block.Type == "RichTextBlock" && run.Type == "TextRun" && a.Content.Version >= "1.2" {
					d.text += run.Text
				}
			}
			d.text += "\n"
		}
	}
	d.markup = append(d.markup, findAll(`\{\{(DATE|TIME)\(|<at>`, d.text)...)
	return d
}

func googleChat(_ *http.Request, body []byte) display {
	var m map[string]any
	if json.Unmarshal(body, &m) != nil || len(body) > 32_000 {
		return refusal(400, `{"error": {"code": 400, "status": "INVALID_ARGUMENT"}}`)
	}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if !slices.Contains([]string{"text", "cardsV2", "thread"}, name) {
			return refusal(400, fmt.Sprintf(`{"error": {"message": "Invalid JSON payload received. Unknown name \"%s\""}}`, name))
		}
	}
	text, _ := m["text"].(string)
	if text == "" || characters(text) > 4096 {
		return refusal(400, `{"error": {"code": 400, "status": "INVALID_ARGUMENT"}}`)
	}
	d := display{status: 200, answer: "{}"}
	d.text, d.markup = withCodeBlocks(text, emphasis)
	d.markup = append(d.markup, findAll(`<users/\w+>|<https?:[^>]*>`, text)...)
	return d
}

func gotify(r *http.Request, body []byte) display {
	var m struct {
		Title, Message string
		Priority       int
	}
	if r.URL.Query().Get("token") != token {
		return refusal(401, `{"error": "Unauthorized", "errorCode": 401}`)
	} else if json.Unmarshal(body, &m) != nil || m.Message == "" {
		return refusal(400, `{"error": "Bad Request", "errorCode": 400, "errorDescription": "Field 'message' is required"}`)
	}
	return display{status: 200, answer: `{"id": 1}`, text: m.Title + "\n" + m.Message, signal: fmt.Sprint(m.Priority)}
}

// ntfy is a server that takes no attachments. A header comes before a parameter of the URL.
func ntfy(r *http.Request, body []byte) display {
	if len(body) >= 4096 || !utf8.Valid(body) {
		return refusal(400, `{"code": 40014, "http": 400, "error": "invalid request: attachments not allowed"}`)
	}
	value := func(name string) string { return cmp.Or(r.Header.Get(name), r.URL.Query().Get(name)) }
	d := display{status: 200, answer: `{"id": "a"}`, signal: cmp.Or(value("priority"), "3")}
	d.text = must(new(mime.WordDecoder).DecodeHeader(value("title"))) + "\n" + string(body)
	if value("markdown") != "" || r.Header.Get("Content-Type") == "text/markdown" {
		d.markup = findAll(emphasis, string(body))
	}
	return d
}

const checkUUID = "5bf66975-d4c7-4bf5-bcc8-b8d8a82ea278"

func healthchecks(r *http.Request, body []byte) display {
	m := regexp.MustCompile(`^(?:/ping)?/([0-9a-f-]{36}|[\w-]{22}/[a-z0-9_-]+)(?:/(fail|log|start))?$`).FindStringSubmatch(r.URL.Path)
	if m == nil {
		return refusal(400, "invalid url format")
	} else if len(m[1]) == len(checkUUID) && m[1] != checkUUID {
		return refusal(200, "OK (not found)")
	}
	return display{status: 200, answer: "OK", text: string(body[:min(len(body), 100_000)]), signal: cmp.Or(m[2], "success")}
}

// A mockProxy hands each request to one receiver, and keeps what that has made of it.
type mockProxy struct {
	url string

	mu   sync.Mutex
	seen []display
}

func newMockProxy(t *testing.T, receive receiver) *mockProxy {
	p := &mockProxy{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d := receive(r, must(io.ReadAll(r.Body)))
		p.mu.Lock()
		p.seen = append(p.seen, d)
		p.mu.Unlock()
		w.WriteHeader(d.status)
		io.WriteString(w, d.answer)
	}))
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// take returns what has come since the last call.
func (p *mockProxy) take() (seen []display) {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen, p.seen = p.seen, nil
	return seen
}
