package sender

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/prose"
)

// SendTimeout is how long one message may take.
const SendTimeout = 30 * time.Second

// A Channel is one way to deliver messages: mail, a URL or a program.
type Channel struct {
	Name string // It follows the word "messages", and has no secret.

	key         string // The same on all nodes that send to the same destination.
	showsStatus bool   // The receiver shows whether all is well, and needs heartbeats.
	check       func() error
	send        func(context.Context, Message) error
}

// Channels returns the channels that the settings define. s may be nil.
func Channels(s *notifyfile.Settings) (channels []Channel) {
	if s == nil {
		return nil
	}
	add := func(name, place string, check func() error, send func(context.Context, Message) error) {
		channels = append(channels, Channel{Name: name, key: fmt.Sprintf("%.16x", sha256.Sum256([]byte(name+"\n"+place))), check: check, send: send})
	}
	if len(s.Mail) > 0 {
		add("by mail to "+strings.Join(s.Mail, ", "), "", func() error { _, err := findSendmail(); return err },
			func(ctx context.Context, m Message) error { return sendMail(ctx, s.Mail, m) })
	}
	if s.URL != "" {
		add("to the URL", s.URL, func() error { return nil }, func(ctx context.Context, m Message) error { return post(ctx, s, m) })
		channels[len(channels)-1].showsStatus = formatOf(s) == notifyfile.Healthchecks
	}
	if s.Program != "" {
		add("to the program "+s.Program, "", func() error { return checkProgram(s.Program) },
			func(ctx context.Context, m Message) error { return runProgram(ctx, s.Program, m) })
	}
	return channels
}

// Describe says what is sent by some settings, without any part of the URL. s may be nil.
func Describe(s *notifyfile.Settings) string {
	var names []string
	for _, w := range Channels(s) {
		names = append(names, w.Name)
	}
	if len(names) == 0 {
		return "no messages"
	}
	return "messages " + prose.List(names, "and")
}

// DescribeURL returns a line on the format and the proxy, or "" for our own JSON without a proxy. s may be nil.
func DescribeURL(s *notifyfile.Settings) string {
	switch {
	case s == nil:
		return ""
	case s.Proxy != "":
		return fmt.Sprintf("The URL gets the format %s, through a proxy.\n", formatOf(s))
	case formatOf(s) != notifyfile.JSON:
		return fmt.Sprintf("The URL gets the format %s.\n", formatOf(s))
	}
	return ""
}

// Check returns what is known to be wrong with the channel. It sends nothing.
func (w Channel) Check() error { return w.check() }

// Send delivers one message.
func (w Channel) Send(ctx context.Context, m Message) error {
	if err := w.check(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, SendTimeout)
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

// encodeHeader returns text as the value of a header, by RFC 2047.
func encodeHeader(text string) string {
	return mime.QEncoding.Encode("utf-8", strings.ReplaceAll(text, "=?", "= ?")) // A reader would decode what looks like an encoded word.
}

// sendMail leaves the sender's address to the mail system, which knows what its relay accepts.
func sendMail(ctx context.Context, to []string, m Message) error {
	path, err := findSendmail()
	if err != nil {
		return err
	}
	subject := strings.ReplaceAll(encodeHeader(m.Subject), "?= =?", "?=\n =?")
	var body bytes.Buffer
	encoder := quotedprintable.NewWriter(&body)
	_, _ = io.WriteString(encoder, m.withoutSubject(m.Text)) // A buffer takes everything.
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

// A detailedError keeps the output of a program, or the answer of a server, apart from its text. Those may have a password
// that we do not know, and every user may run health.
type detailedError struct {
	error
	details string
}

// Explain returns an error of Send with its details, for those who may read the settings.
func Explain(err error) string {
	if e, is := errors.AsType[detailedError](err); is && e.details != "" {
		return e.Error() + ": " + e.details
	}
	return err.Error()
}

// limitedOutput keeps only the beginning of a program's output.
type limitedOutput []byte

func (w *limitedOutput) Write(p []byte) (int, error) {
	*w = append(*w, p[:min(len(p), 2048-len(*w))]...)
	return len(p), nil
}

func run(c *exec.Cmd, name string, input []byte) error {
	var output limitedOutput
	c.Stdin, c.Stdout, c.Stderr = bytes.NewReader(input), &output, &output
	c.WaitDelay = time.Second // A mail system may leave a child that delivers, and that keeps the output open.
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) } // What hangs is often the child of a script.
	if err := c.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return detailedError{fmt.Errorf("%s has failed (%w)", name, err), oneLine(string(output), 500)}
	}
	return nil
}
