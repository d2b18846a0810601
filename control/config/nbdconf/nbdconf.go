// Package nbdconf reads the file that says which volumes are NBD sockets, and who may use them. The
// daemon acts on the file, and urbdadm reports its mistakes.
package nbdconf

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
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

// Idle returns a message for each line that has no effect on any of the volumes, which are named RESOURCE/VOLUME. A line may be
// meant for a resource that is yet to be made. So without all, a name that resembles none of the volumes is passed over.
func Idle(file string, volumes []string, all bool) (messages []string) {
	text, _ := Read(file) // Problems tells of a file that cannot be read.
	var known []string
	for _, name := range volumes {
		resource, _, _ := strings.Cut(name, "/")
		known = append(known, resource, name)
	}
	left := slices.Clone(volumes)
	for i, words := range Lines(text) {
		if len(words) == 0 || LineProblem(words) != "" {
			continue
		}
		word, before, why := words[0], len(left), ""
		left = slices.DeleteFunc(left, func(name string) bool { return Fits(word, name) })
		resource, _, _ := strings.Cut(word, "/")
		meant := slices.IndexFunc(known, func(name string) bool { return strings.EqualFold(name, word) })
		switch {
		case len(left) < before, word == "*":
			continue
		case slices.Contains(known, word):
			why = "an earlier line fits " + word + ", and only the first one counts"
		case meant >= 0:
			why = fmt.Sprintf("%s fits no resource, and %s differs in upper and lower case", word, known[meant])
		case slices.Contains(known, resource):
			why = resource + " has no such volume"
		case all && len(volumes) > 0:
			why = word + " fits no resource of this node"
		default:
			continue
		}
		messages = append(messages, fmt.Sprintf("%s:%d: the line has no effect: %s", file, i+1, why))
	}
	return messages
}

// Fits reports whether a line that begins with word is about a volume, which is named RESOURCE/VOLUME.
func Fits(word, volume string) bool {
	resource, _, _ := strings.Cut(volume, "/")
	return word == volume || word == resource || word == "*"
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

var volumeWord = pattern.Lazy(`^(\*|[A-Za-z0-9+._-]+(/[0-9]+)?)$`)

// LineProblem says why a line can fit no volume, or "" if it can fit one.
func LineProblem(words []string) string {
	if len(words) == 0 || volumeWord().MatchString(words[0]) {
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
