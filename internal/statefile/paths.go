package statefile

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/folders"
)

// This file turns rows into paths, and finds the files of a row. A Row (table.go) describes one kind of state file by a
// pattern such as "votes/NAME/NODE.VOLUME", whose words in capitals stand for values.

// A Root is a folder below which a node keeps files.
type Root int

// These are the roots. Usual says where they are.
const (
	VarLib Root = iota
	Run
	Etc
	Units
)

// Roots say where the roots are. The rows of a root that is empty are passed over.
type Roots [Units + 1]string

// Usual returns the roots of a node whose daemon has not been given others.
func Usual() Roots { return Roots{folders.VarLib, folders.Run, folders.Etc, folders.Units} }

// words has the expression for each word that a pattern may have.
var words = map[string]string{"NAME": `[\w+.~-]+`, "NODE": `\d{1,9}`, "VOLUME": `\d{1,9}`, "MINOR": `\d{1,9}`, "DATE": `\d{8}-\d{6}\.\d{3}`, "KEY": `.+`}

// DateLayout is how a DATE is written.
const DateLayout = "20060102-150405.000"

// expand returns a pattern in which each word in capitals has gone through word, and all else through text.
func expand(pattern string, text, word func(string) string) string {
	var out strings.Builder
	isCapital := func(c rune) bool { return c >= 'A' && c <= 'Z' }
	for {
		begin := strings.IndexFunc(pattern, isCapital)
		if begin < 0 {
			return out.String() + text(pattern)
		}
		rest := strings.TrimLeftFunc(pattern[begin:], isCapital)
		out.WriteString(text(pattern[:begin]) + word(pattern[begin:len(pattern)-len(rest)]))
		pattern = rest
	}
}

func fill(pattern string, values []any) string {
	text := expand(pattern, strings.Clone, func(string) string {
		value := values[0]
		values = values[1:]
		return fmt.Sprint(value)
	})
	if len(values) > 0 {
		panic("kept: too many values for " + pattern)
	}
	return text
}

// Path returns the path below a root. It takes one value for each word of the pattern, in their order.
func (r *Row) Path(root string, values ...any) string {
	return filepath.Join(root, fill(r.Pattern, values))
}

// Folder returns the folder that has the files of a row. Its path must have no word to fill in.
func (r *Row) Folder(root string) string {
	return filepath.Join(root, fill(filepath.Dir(r.Pattern), nil))
}

// In is Path for a caller that has the file's folder already. The values are those of the pattern's last part.
func (r *Row) In(folder string, values ...any) string {
	return filepath.Join(folder, fill(filepath.Base(r.Pattern), values))
}

// A File is something that a node has of a row.
type File struct {
	Row  *Row
	Path string
	// Resource is empty, and the numbers are -1, where the row does not tell them.
	Resource            string
	Node, Volume, Minor int

	root   string
	values []string // Those of the pattern's words.
}

// descend returns the file as it is one part of its pattern further down, if a name fits that part.
func (f File) descend(part *regexp.Regexp, name string) (_ File, fits bool) {
	found := part.FindStringSubmatch(name)
	if found == nil {
		return f, false
	}
	f.Path, f.values = filepath.Join(f.Path, name), slices.Concat(f.values, found[1:])
	for i, word := range part.SubexpNames() {
		number, _ := strconv.Atoi(found[i]) // It is used only for the words that are digits.
		switch word {
		case "NAME":
			f.Resource = found[i]
		case "NODE":
			f.Node = number
		case "VOLUME":
			f.Volume = number
		case "MINOR":
			f.Minor = number
		}
	}
	return f, true
}

func compile(part string) *regexp.Regexp {
	return regexp.MustCompile("^" + expand(part, regexp.QuoteMeta, func(w string) string { return "(?P<" + w + ">" + words[w] + ")" }) + "$")
}

func (r *Row) start(root string) File {
	return File{Row: r, Path: root, Node: -1, Volume: -1, Minor: -1, root: root}
}

// Parse reads the last part of a path as that of the row's pattern.
func (r *Row) Parse(path string) (_ File, fits bool) {
	return r.start(filepath.Dir(path)).descend(compile(filepath.Base(r.Pattern)), filepath.Base(path))
}

// Find returns the files of a row that belong to a resource. For the empty name it returns all files of the row.
// A folder that cannot be read has none.
func (r *Row) Find(root, resource string) []File {
	found := []File{r.start(root)}
	for part := range strings.SplitSeq(r.Pattern, "/") {
		var below []File
		var fits *regexp.Regexp
		for _, f := range found {
			if part == strings.ToLower(part) {
				f.Path = filepath.Join(f.Path, part)
				if _, err := os.Lstat(f.Path); err == nil {
					below = append(below, f)
				}
				continue
			}
			entries, _ := os.ReadDir(f.Path)
			for _, e := range entries {
				if fits == nil {
					fits = compile(part)
				}
				if next, ok := f.descend(fits, e.Name()); ok && (resource == "" || cmp.Or(next.Resource, resource) == resource) {
					below = append(below, next)
				}
			}
		}
		found = below
	}
	for i := 0; r == BackupFolder && i < len(found); i++ {
		note, _ := readFolderNote(found[i].Path) // Nobody knows whose note a damaged one is.
		found[i].Resource = note.Resource
	}
	return slices.DeleteFunc(found, func(f File) bool { return resource != "" && f.Resource != resource })
}

// Find is Row.Find for all rows that are wanted, in the order of the table.
func (roots Roots) Find(resource string, isWanted func(*Row) bool) (all []File) {
	for _, r := range Table() {
		if roots[r.Root] != "" && isWanted(r) {
			all = append(all, r.Find(roots[r.Root], resource)...)
		}
	}
	return all
}

// pathUnder returns the path that a file has when its resource has another name.
func (f File) pathUnder(name string) string {
	values := f.values
	return filepath.Join(f.root, expand(f.Row.Pattern, strings.Clone, func(word string) string {
		value := values[0]
		values = values[1:]
		if word == "NAME" {
			return name
		}
		return value
	}))
}
