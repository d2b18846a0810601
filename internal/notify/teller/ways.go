package teller

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/prose"
)

// SendPatience is how long one message may take.
const SendPatience = 30 * time.Second

// A Way is one of the ways of some settings.
type Way struct {
	Name string // It follows the word "messages", and has no secret.

	key   string // It is the same on nodes that send to the same place.
	check func() error
	send  func(context.Context, Message) error
}

// Ways returns the ways that are set. s may be nil.
func Ways(s *notifyfile.Settings) (ways []Way) {
	if s == nil {
		return nil
	}
	add := func(name, place string, check func() error, send func(context.Context, Message) error) {
		ways = append(ways, Way{name, fmt.Sprintf("%.16x", sha256.Sum256([]byte(name+"\n"+place))), check, send})
	}
	if len(s.Mail) > 0 {
		add("by mail to "+strings.Join(s.Mail, ", "), "", func() error { _, err := findSendmail(); return err },
			func(ctx context.Context, m Message) error { return sendMail(ctx, s.Mail, m) })
	}
	if s.URL != "" {
		add("to the URL", s.URL, func() error { return nil }, func(ctx context.Context, m Message) error { return post(ctx, s.URL, m) })
	}
	if s.Program != "" {
		add("to the program "+s.Program, "", func() error { return checkProgram(s.Program) },
			func(ctx context.Context, m Message) error { return runProgram(ctx, s.Program, m) })
	}
	return ways
}

// Describe says what is sent by some settings, without any part of the URL. s may be nil.
func Describe(s *notifyfile.Settings) string {
	var names []string
	for _, w := range Ways(s) {
		names = append(names, w.Name)
	}
	if len(names) == 0 {
		return "no messages"
	}
	return "messages " + prose.List(names, "and")
}

// Check returns what is known to be wrong with the way. It sends nothing.
func (w Way) Check() error { return w.check() }

// Send delivers one message.
func (w Way) Send(ctx context.Context, m Message) error {
	if err := w.check(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, SendPatience)
	defer cancel()
	err := w.send(ctx, m)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errors.New("there was no answer in time")
	}
	return err
}

func findSendmail() (string, error) {
	for _, name := range []string{"sendmail", "/usr/sbin/sendmail", "/usr/lib/sendmail"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("the program sendmail is missing. Install a mail system that has it, such as postfix or msmtp-mta")
}

// sendMail leaves the sender's address to the mail system, which knows what its relay accepts.
func sendMail(ctx context.Context, to []string, m Message) error {
	path, err := findSendmail()
	if err != nil {
		return err
	}
	subject := strings.ReplaceAll(m.Subject, "=?", "= ?") // A reader would decode what looks like an encoded word.
	subject = strings.ReplaceAll(mime.QEncoding.Encode("utf-8", subject), "?= =?", "?=\n =?")
	var body bytes.Buffer
	encoder := quotedprintable.NewWriter(&body)
	_, _ = io.WriteString(encoder, strings.TrimPrefix(m.Text, m.Subject+"\n\n")) // A buffer takes everything.
	_ = encoder.Close()
	c := exec.CommandContext(ctx, path, append([]string{"-i", "--"}, to...)...)
	return run(c, "sendmail", fmt.Appendf(nil, "To: %s\nSubject: %s\nDate: %s\nAuto-Submitted: auto-generated\nMIME-Version: 1.0\n"+
		"Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: quoted-printable\n\n%s",
		strings.Join(to, ",\n "), subject, time.Now().Format(time.RFC1123Z), strings.ReplaceAll(body.String(), "\r\n", "\n")))
}

func checkProgram(path string) error {
	if _, err := exec.LookPath(path); err != nil {
		return errors.New("the program is missing, or may not be run. Install it, and give its whole path without arguments")
	}
	return nil
}

func runProgram(ctx context.Context, path string, m Message) error {
	text, err := jsonform.Marshal(m)
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, path)
	const longest = 100 << 10 // The kernel refuses a variable of 128 KiB.
	c.Env = append(os.Environ(), "URBD_LEVEL="+m.Level, "URBD_SUBJECT="+m.Subject, "URBD_TEXT="+strings.ToValidUTF8(m.Text[:min(len(m.Text), longest)], ""))
	return run(c, "the program", append(text, '\n'))
}

// A programError keeps the output of a program apart from its text. The output may have a password, and every user may run health.
type programError struct {
	error
	output string
}

// Explain returns an error of Send with the output of its program, for those who may read the settings.
func Explain(err error) string {
	if e, is := errors.AsType[programError](err); is && e.output != "" {
		return e.Error() + ": " + e.output
	}
	return err.Error()
}

// firstWords keeps the beginning of an output of any length.
type firstWords []byte

func (w *firstWords) Write(p []byte) (int, error) {
	*w = append(*w, p[:min(len(p), 2048-len(*w))]...)
	return len(p), nil
}

func run(c *exec.Cmd, name string, input []byte) error {
	var output firstWords
	c.Stdin, c.Stdout, c.Stderr = bytes.NewReader(input), &output, &output
	c.WaitDelay = time.Second // A mail system may leave a child that delivers, and that keeps the output open.
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) } // What hangs is often the child of a script.
	if err := c.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return programError{fmt.Errorf("%s has failed (%w)", name, err), oneLine(string(output), 500)}
	}
	return nil
}

// post follows no redirection, which would lose the body or hand it to another server.
func post(ctx context.Context, url string, m Message) error {
	text, err := jsonform.Marshal(m)
	if err != nil {
		return err
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(text))
	if err != nil {
		return withoutURL(err)
	}
	q.Header.Set("Content-Type", "application/json")
	q.Header.Set("User-Agent", "urbd")
	client := http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	r, err := client.Do(q)
	if err != nil {
		return withoutURL(err)
	}
	_ = r.Body.Close() // It may repeat the URL, and so may the server's own words for the status.
	if r.StatusCode/100 != 2 {
		return fmt.Errorf("the server has answered %d %s", r.StatusCode, http.StatusText(r.StatusCode))
	}
	return nil
}

// withoutURL says what has failed in our own words. Those of the library have the URL, and even its host may be a secret.
func withoutURL(err error) error {
	if _, is := errors.AsType[*net.DNSError](err); is {
		return errors.New("the name of the server cannot be resolved")
	}
	if _, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return errors.New("this machine does not trust the certificate of the server")
	}
	if errno, is := errors.AsType[syscall.Errno](err); is {
		return fmt.Errorf("the server cannot be reached: %w", errno)
	}
	return errors.New("the server has given no proper answer")
}
