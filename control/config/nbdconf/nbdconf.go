// Package nbdconf reads the file that says which volumes are NBD sockets, and who may use them. The
// daemon acts on the file, and urbdadm reports its mistakes.
package nbdconf

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/textfile"
)

// File is where the daemon looks for the file.
const File = "/etc/urbd-nbd.conf"

// Rights are the owner, the group and the mode of a socket.
type Rights struct {
	UID, GID int
	Mode     os.FileMode
}

// UsualRights returns the rights that the disks of a machine have.
func UsualRights() Rights {
	r := Rights{os.Getuid(), os.Getgid(), 0o660}
	if gid, err := groupID("disk"); err == nil && r.UID == 0 {
		r.GID = gid
	}
	return r
}

// Read returns the bytes of a file. A link to /dev/null stands for an empty one.
func Read(file string) ([]byte, error) {
	if target, _ := filepath.EvalSymlinks(file); target == os.DevNull {
		return nil, nil
	}
	return stored.Kind{Limit: stored.LargeLimit, Next: "Correct it"}.ReadBytes(file)
}

// Problems returns a message for each mistake in a file. A file that does not exist has none.
func Problems(file string) (all []string) {
	text, err := Read(file)
	if err != nil && !os.IsNotExist(err) && !os.IsPermission(err) {
		return []string{err.Error()}
	}
	for i, words := range Lines(text) {
		problem := LineProblem(words)
		if problem == "" && len(words) > 0 {
			if _, err := ParseRights(words[1:]); err != nil {
				problem = fmt.Sprintf("%s cannot come up: %v", words[0], err)
			}
		}
		if problem != "" {
			all = append(all, fmt.Sprintf("%s:%d: %s", file, i+1, problem))
		}
	}
	return all
}

// Lines splits the file into lines of words, without comments. Editors of other systems end lines with CR or CR LF.
func Lines(file []byte) (lines [][]string) {
	plain := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(textfile.Decode(file)))
	for line := range strings.SplitSeq(plain, "\n") {
		line, _, _ = strings.Cut(line, "#")
		lines = append(lines, strings.Fields(line))
	}
	return lines
}

var volumeWord = regexp.MustCompile(`^(\*|[A-Za-z0-9+._-]+(/[0-9]+)?)$`)

// LineProblem says why a line can fit no volume, or "" if it can fit one.
func LineProblem(words []string) string {
	if len(words) == 0 || volumeWord.MatchString(words[0]) {
		return ""
	}
	if strings.Contains(words[0], "\x00") {
		return "the line has no effect: it has NUL bytes, as UTF-16 text has. Save the file as UTF-8"
	}
	return fmt.Sprintf("the line has no effect: it begins with %q instead of RESOURCE, RESOURCE/VOLUME or *", words[0])
}

// ParseRights reads the options of a line.
func ParseRights(words []string) (r Rights, err error) {
	r = UsualRights()
	for _, w := range words {
		key, value, _ := strings.Cut(w, "=")
		switch key {
		case "owner":
			r.UID, err = userID(value)
		case "group":
			r.GID, err = groupID(value)
		case "mode":
			var mode uint64
			mode, err = strconv.ParseUint(value, 8, 9)
			r.Mode = os.FileMode(mode)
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
