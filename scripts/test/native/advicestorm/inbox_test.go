package advicestorm

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/notify/sender"
)

// Each machine has both servers on its own loopback, so no fault of the network keeps a message back.
const (
	smtpAddress = "127.0.0.1:2525"
	httpAddress = "127.0.0.1:8025"
)

// sendmail is the machines' mail system.
func sendmail() error {
	text, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	return smtp.SendMail(smtpAddress, nil, "root@localhost", os.Args[slices.Index(os.Args, "--")+1:], text)
}

// An inbox has the news that have come by one way.
type inbox struct {
	way string

	mu   sync.Mutex
	news []piece
}

// take keeps a message that cannot be read, or has no news, as a piece that nothing explains.
func (b *inbox) take(sender string, pieces []piece, err error) {
	if err != nil || len(pieces) == 0 {
		pieces = []piece{{change: alerts.Appeared, kind: "a message without news", reason: fmt.Sprint(err)}}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range pieces {
		p.sender, p.at = sender, time.Now()
		b.news = append(b.news, p)
	}
}

func (b *inbox) all() []piece {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.news)
}

func (s *site) listen(m *machine) {
	var mails, posts net.Listener
	var mailErr, postErr error
	err := m.Inside(func() {
		mails, mailErr = net.Listen("tcp", smtpAddress)
		posts, postErr = net.Listen("tcp", httpAddress)
	})
	must(s.t, errors.Join(err, mailErr, postErr))
	s.t.Cleanup(func() { mails.Close(); posts.Close() })
	go func() {
		_ = http.Serve(posts, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { // It ends with the listener.
			pieces, err := readPost(r.Body)
			s.posts.take(m.Name, pieces, err)
		}))
	}()
	go func() {
		for socket, err := mails.Accept(); err == nil; socket, err = mails.Accept() {
			go s.speakSMTP(textproto.NewConn(socket), m.Name)
		}
	}()
}

func (s *site) speakSMTP(c *textproto.Conn, sender string) {
	defer c.Close()
	for answer := "220 ready"; c.PrintfLine("%s", answer) == nil; {
		line, err := c.ReadLine()
		answer = "250 ok"
		switch {
		case err != nil:
			return
		case line == "QUIT":
			answer = "221 bye"
		case strings.HasPrefix(line, "RCPT") && line != "RCPT TO:<ops@example.org>":
			answer = "550 no such user"
		case line == "DATA" && c.PrintfLine("354 go on") == nil:
			text, err := c.ReadDotBytes()
			if err != nil { // The machine has lost its power.
				return
			}
			pieces, err := readMail(text)
			s.mail.take(sender, pieces, err)
		}
	}
}

func readPost(body io.Reader) (pieces []piece, _ error) {
	var m sender.Message
	err := json.NewDecoder(body).Decode(&m)
	for _, i := range m.News {
		pieces = append(pieces, piece{change: i.Change, kind: i.Kind, about: i.About, reason: i.Reason, since: time.Unix(i.Since, 0)})
	}
	return pieces, err
}

var (
	paragraph = regexp.MustCompile(`^(now|still|ended|came and went)? ?(?:WARNING|CRITICAL)?: (?:db )?(\S+)(?: \((.*)\))?\n +\w+: (.*)(?s:.*began: (.*))?`)
	changes   = map[string]alerts.Change{"now": alerts.Worse, "still": alerts.Lasts, "ended": alerts.Ended, "came and went": alerts.Passed}
)

// readMail reads a mail as a person does.
func readMail(text []byte) (pieces []piece, _ error) {
	m, err := mail.ReadMessage(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
	for text := range strings.SplitSeq(strings.TrimSpace(string(body)), "\n\n") {
		found := paragraph.FindStringSubmatch(text)
		if found == nil {
			return nil, fmt.Errorf("the mail has the paragraph %q", text)
		}
		p := piece{change: cmp.Or(changes[found[1]], alerts.Appeared), kind: found[2], about: found[3], reason: found[4]}
		if found[5] == "" {
			p.change = alerts.Happened
		}
		p.since, _ = time.Parse(time.DateTime+" MST", found[5]) // No trouble explains the zero time.
		pieces = append(pieces, p)
	}
	return pieces, err
}
