package confedit

import (
	"fmt"
	"strings"
)

// A File is the text of a configuration file, and the name of the resource in it that is to be changed.
type File struct{ Text, Resource string }

// section returns the outline of the resource, or nil.
func (f File) section() *statement { return outline(f.Text).section("resource", f.Resource) }

func (f File) errNoSection() error {
	return fmt.Errorf("the section of the resource %s was not found in its file. Check the file with 'urbdadm dump %[1]s'", f.Resource)
}

// IsAlone reports whether the file has nothing but the resource and comments.
func (f File) IsAlone() bool { return len(outline(f.Text).body) == 1 && f.section() != nil }

// Without returns the text without the resource.
func (f File) Without() (string, error) {
	s := f.section()
	if s == nil {
		return "", f.errNoSection()
	}
	return cut(f.Text, s.span), nil
}

// CopyInto returns the text of another node's file with the resource as f has it. That is all of f, unless one of the two
// files has more than the resource. other is empty for a node that has no file yet.
func (f File) CopyInto(other string) (string, error) {
	from, target := f.section(), File{other, f.Resource}
	switch to, isEmpty := target.section(), len(outline(other).body) == 0; {
	case from == nil, to == nil && !isEmpty:
		return "", f.errNoSection()
	case f.IsAlone() && (isEmpty || target.IsAlone()):
		return f.Text, nil
	case isEmpty:
		return f.Text[from.start:from.end] + newline(f.Text), nil
	default:
		return replace(other, to.span, strings.ReplaceAll(f.Text[from.start:from.end], newline(f.Text), newline(other))), nil
	}
}
