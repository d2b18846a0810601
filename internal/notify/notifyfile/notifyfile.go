// Package notifyfile has the files of "urbdadm notify" that other features read too.
//
//	/etc/urbd.d/notify.json        Settings: where messages go. All nodes have it, and only root can read it.
//	/run/urbd/notify-status.json   Status: whether messages can be sent, for health. Everybody can read it.
package notifyfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/mail"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/stored"
)

// Unit sends the messages of a node.
const Unit = "urbd-notify.service"

// Path returns where a node has its settings.
func Path() string { return kept.Notify.Path(folders.Etc) }

func statusPath() string { return kept.NotifyStatus.Path(folders.Run) }

var (
	settingsFile = stored.Kind{IsPrivate: true, IsIndented: true, Next: "Repeat the command 'notify' with all its options"}
	statusFile   = stored.Kind{IsVolatile: true, Next: "Remove it. The unit writes it again"}
)

// Settings say where messages go. Each message takes all ways that are set.
type Settings struct {
	Mail    []string `json:"mail,omitempty"`
	URL     string   `json:"url,omitempty"` // It may have a token, so no text for people may have any part of it.
	Program string   `json:"program,omitempty"`
}

// FromOptions returns the settings for all values of --mail, --url-file and --program.
func FromOptions(mail, urlFiles, programs []string, in io.Reader) (s *Settings, err error) {
	if len(urlFiles) > 1 || len(programs) > 1 {
		return nil, errors.New("only --mail may be repeated: give one URL and one program at most")
	}
	s = &Settings{Mail: mail, Program: strings.Join(programs, "")}
	if len(urlFiles) == 1 {
		if s.URL, err = readURL(urlFiles[0], in); err != nil {
			return nil, err
		}
	}
	return s, s.Check()
}

// readURL returns the URL that a file has. The name "-" stands for in.
func readURL(name string, in io.Reader) (string, error) {
	if strings.Contains(name, "://") {
		return "", errors.New("other users can read a command line, and a URL may have a token. Write the URL into a file, and give that to --url-file")
	}
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return "", fmt.Errorf("--url-file: %w", errors.Unwrap(err)) // The name may be a URL that lacks its beginning.
		}
		defer file.Close()
		in = file
	}
	const longest = 8192
	line, err := bufio.NewReaderSize(in, longest).ReadSlice('\n')
	text := strings.TrimSpace(strings.TrimPrefix(string(line), "\ufeff"))
	if err != nil && !errors.Is(err, io.EOF) || text == "" {
		return "", errors.New("--url-file has no URL. Write it into the first line of the file")
	}
	return text, nil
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
	if s.URL != "" {
		if u, err := url.Parse(s.URL); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || !isPlain(s.URL) || strings.Contains(s.URL, " ") {
			return errors.New("the URL cannot be used. Write it like https://example.org/hook")
		}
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

// Exists reports whether messages are set up on this node. Every user can tell.
func Exists() bool {
	_, err := os.Lstat(Path())
	return err == nil
}

// status is what the unit says of itself.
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

// WriteStatus says that the unit is at work for some time more. Each failure is a sentence about one way.
func WriteStatus(lifetime time.Duration, failures []string) error {
	return statusFile.Write(statusPath(), status{sinceBoot() + lifetime, failures})
}

// RemoveStatus says that the unit has ended.
func RemoveStatus() error { return atomicfile.RemoveVolatile(statusPath()) }

func readStatus() (s status, isAtWork bool) {
	err := statusFile.Read(statusPath(), &s)
	return s, err == nil && sinceBoot() < s.Until
}

// IsAtWork reports whether the unit runs, and does not hang.
func IsAtWork() bool {
	_, is := readStatus()
	return is
}

// Problems returns why this node could not tell of a trouble, as texts for health. It has none if messages are not set up.
func Problems() (problems []string) {
	if !Exists() {
		return nil
	}
	if _, err := Read(Path()); stored.IsRefused(err) {
		return []string{fmt.Sprintf("This node sends no messages, because %v.", err)}
	}
	s, isAtWork := readStatus()
	if !isAtWork {
		return []string{"This node sends no messages, because its unit for them does not run. Start it with 'systemctl restart urbd-notify'. If that fails, see 'journalctl -u urbd-notify'."}
	}
	for _, failure := range s.Failures {
		problems = append(problems, failure+" This node keeps trying. 'journalctl -u urbd-notify' may say more, and 'urbdadm notify test' tries at once.")
	}
	return problems
}
