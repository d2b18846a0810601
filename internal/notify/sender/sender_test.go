package sender

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/notify/notifyfile"
)

const (
	token   = "s3cr3t-t0ken"
	awkward = "r0\r\nBcc: x@example.org\n.\n\"$(touch pwned)\" \x1b[2J \x00 \xff größe =?utf-8?q?a?="
	asText  = `r0 Bcc: x@example.org . "$(touch pwned)" [2J ? größe =?utf-8?q?a?=`
)

// Under the name sendmail this program hands a mail to the test's listener.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "sendmail" {
		os.Exit(m.Run())
	}
	text, err := io.ReadAll(os.Stdin)
	if err == nil {
		err = smtp.SendMail(os.Getenv("SMTP_LISTENER"), nil, "root@localhost", os.Args[slices.Index(os.Args, "--")+1:], text)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type letter struct {
	to   []string
	text []byte
}

// listenForMail gives the test a sendmail, and an SMTP server behind it.
func listenForMail(t *testing.T) <-chan letter {
	ln, dir, letters := must(net.Listen("tcp", "127.0.0.1:0")), t.TempDir(), make(chan letter, 10)
	t.Cleanup(func() { ln.Close() })
	if err := os.Symlink(must(os.Executable()), dir+"/sendmail"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("SMTP_LISTENER", ln.Addr().String())
	go func() {
		for socket, err := ln.Accept(); err == nil; socket, err = ln.Accept() {
			c, l := textproto.NewConn(socket), letter{}
			for answer := "220 ready"; c.PrintfLine("%s", answer) == nil; {
				line, err := c.ReadLine()
				answer = "250 ok"
				if err != nil {
					break
				} else if to, is := strings.CutPrefix(line, "RCPT TO:"); is {
					l.to = append(l.to, to)
				} else if line == "DATA" && c.PrintfLine("354 go on") == nil {
					l.text = must(c.ReadDotBytes())
					letters <- l
				} else if line == "QUIT" {
					answer = "221 bye"
				}
			}
			c.Close()
		}
	}()
	return letters
}

// A hook is an HTTP server that answers with a status, and keeps the messages that it accepts.
type hook struct {
	*httptest.Server
	status atomic.Int32
	got    chan Message
}

func newHook(t *testing.T) *hook {
	h := &hook{got: make(chan Message, 10)}
	h.status.Store(http.StatusNoContent)
	h.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var m Message
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil || r.URL.Path != "/"+token || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s %s: %v", r.Method, r.URL, err)
		}
		status := int(h.status.Load())
		if status == http.StatusNoContent {
			h.got <- m
		}
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(status)
		fmt.Fprint(w, r.URL)
	}))
	t.Cleanup(h.Close)
	return h
}

func script(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "a b;c")
	if err := os.WriteFile(path, []byte("#!/bin/sh\ncd \"${0%/*}\"\n"+text), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

var trouble = alerts.Poll{Observations: []alerts.Observation{{Topic: "t", Level: alerts.Critical, Details: alerts.Details{Resource: awkward, Kind: "no-quorum", Reason: awkward + strings.Repeat(" long", 300)}}}}

func TestEachWayDeliversTextAsText(t *testing.T) {
	letters, h := listenForMail(t), newHook(t)
	program := script(t, `cat >>json; printf '%s|%s' "$URBD_LEVEL" "$URBD_SUBJECT" >>env`)
	channels := Channels(&notifyfile.Settings{Mail: []string{"root", "ops@example.org"}, URL: h.URL + "/" + token, Program: program})
	teller := &Sender{Node: "alpha", Period: time.Hour, Path: t.TempDir() + "/book"}
	for range 4 {
		teller.Round(t.Context(), channels, trouble)
	}
	if len(letters) != 1 || len(h.got) != 1 {
		t.Fatalf("%d mails and %d posts have come: %v", len(letters), len(h.got), teller.Failures(channels))
	}
	const subject = "urbd on alpha: CRITICAL: " + asText + " no-quorum"

	l := <-letters
	m := must(mail.ReadMessage(bytes.NewReader(l.text)))
	body := string(must(io.ReadAll(quotedprintable.NewReader(m.Body))))
	if got := must(new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))); got != strings.Replace(subject, "=?", "= ?", 1) ||
		m.Header.Get("Bcc") != "" || fmt.Sprint(l.to) != "[<root> <ops@example.org>]" || !strings.Contains(body, "reason: "+asText) {
		t.Errorf("the mail to %v has the subject %q, and is:\n%s", l.to, got, l.text)
	}

	var given Message
	dir := filepath.Dir(program)
	if err := json.Unmarshal(must(os.ReadFile(dir+"/json")), &given); err != nil {
		t.Fatal(err)
	}
	for _, m := range []Message{<-h.got, given} {
		if m.Subject != subject || m.Level != "critical" || len(m.News) != 1 || m.News[0].Resource != asText || m.News[0].Change != alerts.Appeared {
			t.Errorf("the JSON is %+v", m)
		}
	}
	if env := string(must(os.ReadFile(dir + "/env"))); env != "critical|"+subject || len(must(os.ReadDir(dir))) != 3 {
		t.Errorf("the program has got %q, and its folder has %v", env, must(os.ReadDir(dir)))
	}
}

func TestAFailedMessageOutlastsARestart(t *testing.T) {
	h, path, journal := newHook(t), t.TempDir()+"/book", &bytes.Buffer{}
	channels := Channels(&notifyfile.Settings{URL: h.URL + "/" + token})
	h.status.Store(http.StatusServiceUnavailable)
	before := &Sender{Node: "alpha", Period: time.Hour, Path: path, Log: zerolog.New(journal)}
	before.Round(t.Context(), channels, trouble)
	before.Round(t.Context(), channels, trouble)
	for before.saving != nil { // The disk was slow.
		before.store()
	}

	after := &Sender{Node: "alpha", Period: time.Millisecond, Path: path, Log: before.Log}
	after.Load(path)
	if got := fmt.Sprint(after.Failures(channels)); got != "[Messages to the URL cannot be sent: the server has answered 503 Service Unavailable.]" {
		t.Errorf("the failures are %s", got)
	}
	h.status.Store(http.StatusNoContent)
	for len(h.got) == 0 {
		after.Round(t.Context(), channels, alerts.Poll{})
	}
	if m := <-h.got; len(m.News) != 1 || m.News[0].Level != "critical" || after.Failures(channels) != nil {
		t.Errorf("got %+v, and the failures are %v", m, after.Failures(channels))
	}
	if info := must(os.Stat(path)); info.Mode().Perm() != 0o600 || strings.Contains(journal.String()+string(must(os.ReadFile(path))), token) {
		t.Errorf("the book has the mode %v, or the token is in it or in the log:\n%s", info.Mode(), journal)
	}
}

func TestOneWayTellsOfAnotherAndNeedsNoDisk(t *testing.T) {
	h := newHook(t)
	channels := Channels(&notifyfile.Settings{URL: h.URL + "/" + token, Program: t.TempDir() + "/missing"})
	teller := &Sender{Node: "alpha", Period: time.Hour, Path: "/dev/null/book"}
	for range 3 {
		teller.Round(t.Context(), channels, alerts.Poll{})
	}
	if len(h.got) != 1 || (<-h.got).Subject != "urbd on alpha: WARNING: messages-fail" {
		t.Errorf("no message says %v", teller.Failures(channels))
	}
}

func TestFailuresHaveNoSecret(t *testing.T) {
	moved, closed := newHook(t), newHook(t)
	moved.status.Store(http.StatusFound)
	closed.Close()
	untrusted := httptest.NewUnstartedServer(http.NotFoundHandler())
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	for want, s := range map[string]notifyfile.Settings{
		"the server has answered 302 Found":                         {URL: moved.URL + "/" + token},
		"the server cannot be reached: connection refused":          {URL: closed.URL + "/" + token},
		"this machine does not trust the certificate of the server": {URL: untrusted.URL + "/" + token},
		"the server has given no proper answer":                     {URL: strings.Replace(moved.URL, "http", "https", 1) + "/" + token},
		"the program has failed (exit status 3)":                    {Program: script(t, "echo "+token+"; exit 3")},
	} {
		if err := Channels(&s)[0].Send(t.Context(), Test("alpha")); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := Channels(&notifyfile.Settings{Program: script(t, "sleep 1000; :")})[0].Send(ctx, Test("alpha")); err == nil || err.Error() != "there was no answer in time" {
		t.Errorf("a program that hangs: %v", err)
	}
}
