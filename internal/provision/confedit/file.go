package confedit

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/internal/textfile"
)

// A File is the content of a configuration file as it is stored, and the name of the resource in it that is to be changed.
// An edit keeps its encoding, its byte-order mark and all bytes that it is not about.
type File struct{ Text, Resource string }

// decoded is a File with its text in place of its stored bytes.
type decoded File

func (f File) decode() decoded {
	return decoded{string(textfile.Decode([]byte(f.Text))), f.Resource}
}

// with returns the file with another text.
func (f File) with(text string) (File, error) {
	stored, err := textfile.EncodeLike([]byte(f.Text), []byte(text))
	if err != nil {
		return f, err
	}
	return File{string(stored), f.Resource}, nil
}

// section returns the outline of the resource, or nil.
func (f decoded) section() *statement { return outline(f.Text).section("resource", f.Resource) }

func (f decoded) errNoSection() error {
	return fmt.Errorf("the section of the resource %s was not found in its file. Check the file with 'urbdadm dump %[1]s'", f.Resource)
}

// IsAlone reports whether the file has nothing but the resource and comments.
func (f File) IsAlone() bool {
	d := f.decode()
	return len(outline(d.Text).body) == 1 && d.section() != nil
}

// Without returns the content of the file without the resource.
func (f File) Without() (string, error) {
	d := f.decode()
	s := d.section()
	if s == nil {
		return "", d.errNoSection()
	}
	rest, err := f.with(cut(d.Text, s.span))
	return rest.Text, err
}

// CopyInto returns the content of another node's file with the resource as f has it. That is all of f, unless one of the
// two files has more than the resource. other is empty for a node that has no file yet.
func (f File) CopyInto(other string) (string, error) {
	target := File{other, f.Resource}
	ours, theirs := f.decode(), target.decode()
	from, to, isEmpty := ours.section(), theirs.section(), len(outline(theirs.Text).body) == 0
	var text string
	switch {
	case from == nil, to == nil && !isEmpty:
		return "", ours.errNoSection()
	case f.IsAlone() && (isEmpty || target.IsAlone()):
		return f.Text, nil
	case isEmpty:
		text = ours.Text[from.start:from.end] + newline(ours.Text)
	default:
		text = replace(theirs.Text, to.span, strings.ReplaceAll(ours.Text[from.start:from.end], newline(ours.Text), newline(theirs.Text)))
	}
	target, err := target.with(text)
	return target.Text, err
}
