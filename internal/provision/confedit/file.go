package confedit

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/internal/textfile"
)

// A File is a configuration file, and the name of the resource in it that is to be changed. Text has the bytes as they
// are stored, in any encoding. Edits preserve the file's encoding, its byte-order mark and all bytes outside the edited
// part.
type File struct{ Text, Resource string }

// decoded is a File whose Text has been decoded to UTF-8.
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

// CopyInto copies the resource from f into another node's file, and returns the new content of that file. other is its
// present content, which is empty if the node has no file yet. If neither file has anything but the resource, the
// result is an exact copy of f. Otherwise only the resource's section is copied.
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
