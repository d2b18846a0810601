// Package notifyfile has the files of "urbdadm notify" that other features read too.
//
//	/etc/urbd.d/notify.json        Settings: where messages go. All nodes have it, and only root can read it.
//	/run/urbd/notify-status.json   Status: whether messages can be sent, for health. Everybody can read it.
package notifyfile

import (
	"errors"
	"fmt"
	"io/fs"
	"net/mail"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// Unit sends the messages of a node.
const Unit = "urbd-notify.service"

// Path returns where a node has its settings.
func Path() string { return statefile.Notify.Path(folders.Etc) }

func statusPath() string { return statefile.NotifyStatus.Path(folders.Run) }

var (
	settingsFile = stored.Kind{IsPrivate: true, IsIndented: true, Next: "Repeat the command 'notify' with all its options"}
	statusFile   = stored.Kind{IsVolatile: true, Next: "Remove it. The unit writes it again"}
)

// Settings say where messages go. Each message is sent on all channels that are set.
type Settings struct {
	Mail    []string `json:"mail,omitempty"`
	URL     string   `json:"url,omitempty"`    // It may contain a token, so no part of it may appear in any output.
	Format  Format   `json:"format,omitempty"` // It is empty if the URL decides. Release 0.6 refuses this key and the next.
	Proxy   string   `json:"proxy,omitempty"`  // It is as secret as the URL.
	Program string   `json:"program,omitempty"`
}

// A Format is the kind of body that a URL gets.
type Format string

// The formats.
const (
	JSON         Format = "json"
	Slack        Format = "slack"
	Discord      Format = "discord"
	Teams        Format = "teams"
	GoogleChat   Format = "google-chat"
	Gotify       Format = "gotify"
	Ntfy         Format = "ntfy"
	Healthchecks Format = "healthchecks"
)

var formats = []string{string(JSON), string(Slack), string(Discord), string(Teams), string(GoogleChat), string(Gotify), string(Ntfy), string(Healthchecks)}

// FormatNames lists the formats for a sentence.
func FormatNames() string { return prose.List(formats, "or") }

// isURL reports whether text is a whole URL with one of some schemes.
func isURL(text string, schemes ...string) bool {
	u, err := url.Parse(text)
	return err == nil && slices.Contains(schemes, u.Scheme) && u.Hostname() != "" && isPlain(text) && !strings.Contains(text, " ")
}

// isProxy refuses a URL that goes on after its port, because that is how a password with a # or a / is misread.
func isProxy(text string) bool {
	_, address, _ := strings.Cut(text, "://")
	return isURL(text, "http", "https", "socks5", "socks5h") && !strings.ContainsAny(strings.TrimSuffix(address, "/"), "/?#")
}

func isPlain(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl)
}

// Check refuses settings by which nothing could be sent.
func (s *Settings) Check() error {
	if len(s.Mail) == 0 && s.URL == "" && s.Program == "" {
		return errors.New("no way to send is named: give --mail, --url-file or --program")
	}
	for _, to := range s.Mail {
		whole := to
		if !strings.Contains(to, "@") {
			whole += "@localhost" // It is a user of the machine.
		}
		// To sendmail these first characters mean an option, a program, a file and a list in a file.
		if a, err := mail.ParseAddress(whole); err != nil || a.Address != whole || strings.ContainsAny(to[:1], "-|/:") || len(to) > 254 || !isPlain(to) {
			return fmt.Errorf("%.80q is no mail address. Write it like root or ops@example.org, and repeat --mail for each address", to)
		}
	}
	if s.URL != "" && !isURL(s.URL, "http", "https") {
		return errors.New("the URL cannot be used. Write it like https://example.org/hook, without blanks")
	}
	if s.URL == "" && (s.Format != "" || s.Proxy != "") {
		return errors.New("--format and --proxy-file are only for a URL: give --url-file too")
	}
	if s.Format != "" && !slices.Contains(formats, string(s.Format)) {
		return fmt.Errorf("that format is unknown. Choose %s", FormatNames())
	}
	if s.Proxy != "" && !isProxy(s.Proxy) {
		return errors.New("the proxy cannot be used. Write it like http://proxy.example.org:3128 or http://USER:PASSWORD@HOST:PORT, with %23 for # and %2F for / in a password")
	}
	if s.Program != "" && (!filepath.IsAbs(s.Program) || !isPlain(s.Program)) {
		return fmt.Errorf("%.80q is no whole path of a program. Give one such as /usr/local/bin/page, without arguments", s.Program)
	}
	return nil
}

// Read returns nil if there is no file.
func Read(path string) (*Settings, error) {
	s := &Settings{}
	text, err := settingsFile.ReadBytes(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if settingsFile.Decode(path, text, s) != nil || s.Check() != nil { // Their errors may quote the URL, if it stands in a wrong place.
		return nil, settingsFile.Refuse(path, errors.New("it is damaged, was edited, or is of a later release"))
	}
	return s, nil
}

// Write replaces the settings, and makes the new file stable.
func Write(path string, s *Settings) error {
	if err := atomicfile.MakeDir(filepath.Dir(path)); err != nil { // The folder is not private.
		return err
	}
	return settingsFile.Write(path, s)
}

// Exists reports whether messages are set up on this node. Every user can check that.
func Exists() bool {
	_, err := os.Lstat(Path())
	return err == nil
}

// status is the state that the unit publishes for health.
type status struct {
	Until    time.Duration `json:"until"` // From then on the unit counts as dead. It is the time since the boot.
	Failures []string      `json:"failures,omitempty"`
}

func sinceBoot() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic(err)
	}
	return time.Duration(now.Nano())
}

// WriteStatus records that the unit counts as running for lifetime. Each failure is a sentence about one channel.
func WriteStatus(lifetime time.Duration, failures []string) error {
	return statusFile.Write(statusPath(), status{sinceBoot() + lifetime, failures})
}

// RemoveStatus records that the unit has stopped.
func RemoveStatus() error { return atomicfile.RemoveVolatile(statusPath()) }

func readStatus() (s status, isRunning bool) {
	err := statusFile.Read(statusPath(), &s)
	return s, err == nil && sinceBoot() < s.Until
}

// IsRunning reports whether the unit runs, and does not hang.
func IsRunning() bool {
	_, is := readStatus()
	return is
}

// Problems returns why this node could not send an alert, as texts for health. It returns none if messages are not set
// up.
func Problems() (problems []string) {
	if !Exists() {
		return nil
	}
	if _, err := Read(Path()); stored.IsRefused(err) {
		return []string{fmt.Sprintf("This node sends no messages, because %v.", err)}
	}
	s, isRunning := readStatus()
	if !isRunning {
		return []string{"This node sends no messages, because its unit for them does not run. Start it with 'systemctl restart urbd-notify'. If that fails, see 'journalctl -u urbd-notify'."}
	}
	for _, failure := range s.Failures {
		problems = append(problems, failure+" This node keeps trying. 'journalctl -u urbd-notify' may say more, and 'urbdadm notify test' tries at once.")
	}
	return problems
}
