package node

import (
	"fmt"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// rights are those of a socket, as of a device node.
type rights struct {
	uid, gid int
	mode     os.FileMode
}

// usualRights are those of a machine's disks.
func usualRights() rights {
	r := rights{os.Getuid(), os.Getgid(), 0o660}
	if gid, err := groupID("disk"); err == nil && r.uid == 0 {
		r.gid = gid
	}
	return r
}

// rights looks a device up in the file that says which volumes are sockets; listed: it is
// there. A line has a volume (RESOURCE, RESOURCE/VOLUME or *) and options. The first one
// that fits counts, and only that one is read: a mistake in another keeps nobody from
// being promoted.
func (s *sockets) rights(id int) (r rights, listed bool, err error) {
	text, err := os.ReadFile(s.file)
	if err != nil && !os.IsNotExist(err) {
		return r, false, fmt.Errorf("which volumes are NBD sockets: %w", err)
	}
	for i, words := range socketLines(text) {
		if problem := lineProblem(words); problem != "" {
			s.warnOfLine(fmt.Sprintf("%s:%d: %s", s.file, i+1, problem))
		}
		if len(words) == 0 || !slices.ContainsFunc(s.names(id), func(name string) bool {
			resource, _, _ := strings.Cut(name, "/")
			return words[0] == name || words[0] == resource || words[0] == "*"
		}) {
			continue
		}
		r, err := parseRights(words[1:])
		if err != nil {
			err = fmt.Errorf("%s:%d: %w", s.file, i+1, err)
		}
		return r, true, err
	}
	return usualRights(), false, nil
}

// socketLines splits the file into lines of words, without comments. Editors of other systems begin
// a file with a byte-order mark, and end lines with CR or CR LF.
func socketLines(text []byte) (lines [][]string) {
	plain := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "").Replace(string(text))
	for line := range strings.SplitSeq(plain, "\n") {
		line, _, _ = strings.Cut(line, "#")
		lines = append(lines, strings.Fields(line))
	}
	return lines
}

var volumeWord = regexp.MustCompile(`^(\*|[A-Za-z0-9+._-]+(/[0-9]+)?)$`)

// lineProblem says why a line can fit no volume, or "" if it can fit one.
func lineProblem(words []string) string {
	if len(words) == 0 || volumeWord.MatchString(words[0]) {
		return ""
	}
	return fmt.Sprintf("the line has no effect: it begins with %q instead of RESOURCE, RESOURCE/VOLUME or *", words[0])
}

// warnedLines has the warnings that this process has logged. The file is read for each volume.
var warnedLines sync.Map

func (s *sockets) warnOfLine(text string) {
	if _, before := warnedLines.LoadOrStore(text, true); !before {
		s.log.Warn().Msg(text)
	}
}

func parseRights(words []string) (r rights, err error) {
	r = usualRights()
	for _, w := range words {
		key, value, _ := strings.Cut(w, "=")
		switch key {
		case "owner":
			r.uid, err = userID(value)
		case "group":
			r.gid, err = groupID(value)
		case "mode":
			var mode uint64
			mode, err = strconv.ParseUint(value, 8, 9)
			r.mode = os.FileMode(mode)
		default:
			err = fmt.Errorf("%q is none of owner=USER, group=GROUP, mode=OCTAL", w)
		}
		if err != nil {
			return r, err
		}
	}
	return r, nil
}

func userID(name string) (int, error) {
	if id, err := strconv.ParseUint(name, 10, 31); err == nil {
		return int(id), nil
	}
	u, err := user.Lookup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(u.Uid)
}

func groupID(name string) (int, error) {
	if id, err := strconv.ParseUint(name, 10, 31); err == nil {
		return int(id), nil
	}
	g, err := user.LookupGroup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(g.Gid)
}
