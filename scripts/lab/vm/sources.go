package vm

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file reads the machine's own package sources, in apt's two styles: one line each
// in *.list, a paragraph each in *.sources. Kernels come from there, or from another
// suite of the same archive.

// sources are the files of apt's configuration that name archives.
type sources struct {
	lines      []string // deb [options] URI suite component...
	paragraphs []string // deb822
}

// machineSources reads what apt itself would read here.
func machineSources() (s sources, err error) {
	text, err := run("", "apt-config", "shell", "list", "Dir::Etc::sourcelist/f", "parts", "Dir::Etc::sourceparts/d")
	if err != nil {
		return s, fmt.Errorf("guest kernel: a Debian machine's apt is needed, or a kernel that URBD_GUEST_KERNEL names: %w", err)
	}
	var files []string
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		value = strings.Trim(value, "'")
		if name == "list" {
			files = append(files, value)
			continue
		}
		for _, style := range []string{"*.list", "*.sources"} {
			parts, _ := filepath.Glob(filepath.Join(value, style))
			files = append(files, parts...)
		}
	}
	for _, f := range files {
		if text, err := os.ReadFile(f); err == nil {
			s.add(string(text), strings.HasSuffix(f, ".sources"))
		} else if !os.IsNotExist(err) {
			return s, err
		}
	}
	return s, nil
}

// add takes the text of a file without its comments.
func (s *sources) add(text string, deb822 bool) {
	var p strings.Builder
	for line := range strings.Lines(text + "\n\n") {
		line = strings.TrimRight(line, " \t\r\n")
		switch {
		case strings.HasPrefix(line, "#"):
		case line != "":
			p.WriteString(line + "\n")
		}
		if p.Len() == 0 || deb822 && line != "" {
			continue
		}
		if deb822 {
			s.paragraphs = append(s.paragraphs, p.String())
		} else {
			s.lines = append(s.lines, p.String())
		}
		p.Reset()
	}
}

var (
	oneLine  = regexp.MustCompile(`^(\s*deb\s+(?:\[[^\]]*\]\s+)?\S+\s+)(\S+)(\s+.*)\n$`)
	suitesIn = regexp.MustCompile(`(?mi)^Suites:(.*(?:\n[ \t].*)*)\n`)
	typesIn  = regexp.MustCompile(`(?mi)^Types:(.*)\n`)
)

// sibling returns another suite of the archives that this machine's release comes from.
func (s sources) sibling(suite string) (other sources) {
	for _, release := range []string{codename(), "stable", "oldstable", "testing", "unstable", "sid"} {
		if other = s.with(release, suite); len(other.lines)+len(other.paragraphs) > 0 {
			break
		}
	}
	return other
}

// with returns the archives that have the suite release, with another suite in its place.
func (s sources) with(release, suite string) (other sources) {
	for _, line := range s.lines {
		if m := oneLine.FindStringSubmatch(line); m != nil && m[2] == release {
			other.lines = append(other.lines, m[1]+suite+m[3]+"\n")
		}
	}
	for _, p := range s.paragraphs {
		types, suites := typesIn.FindStringSubmatch(p), suitesIn.FindStringSubmatch(p)
		if types != nil && slices.Contains(strings.Fields(types[1]), "deb") && suites != nil && slices.Contains(strings.Fields(suites[1]), release) {
			other.paragraphs = append(other.paragraphs, strings.Replace(p, suites[0], "Suites: "+suite+"\n", 1))
		}
	}
	return other
}

// and returns the sources of both.
func (s sources) and(o sources) sources {
	return sources{slices.Concat(s.lines, o.lines), slices.Concat(s.paragraphs, o.paragraphs)}
}

// write leaves files for an apt whose sourceparts is dir.
func (s sources) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "all.list"), []byte(strings.Join(s.lines, "")), 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "all.sources"), []byte(strings.Join(s.paragraphs, "\n")), 0o644)
}

// codename is the machine's release, as suites are called by it.
func codename() string {
	f, err := os.Open("/etc/os-release")
	if err != nil {
		return ""
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if name, ok := strings.CutPrefix(lines.Text(), "VERSION_CODENAME="); ok {
			return strings.Trim(name, `"`)
		}
	}
	return ""
}
