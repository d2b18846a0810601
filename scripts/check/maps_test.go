package check

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Package comments and ARCHITECTURE.md are the maps of the tree. These tests keep them true and complete.

var (
	// goFileName matches the name of a Go file, with any folders before it. It may have a wildcard.
	goFileName = regexp.MustCompile(`[\w*][\w*/]*\.go\b`)
	// folderName matches a path that begins with one of the top folders.
	folderName = regexp.MustCompile("(?:^|[ `(])((?:cmd|control|internal|replication|scripts|transport|ublk)(?:/[a-z][\\w-]*)+)(?:$|[ `),;:]|\\.(?: |$))")
	// codeSpan matches code within a line of Markdown.
	codeSpan = regexp.MustCompile("`[^`\n]+`")
	// goName matches an identifier of several words.
	goName = regexp.MustCompile(`\b[A-Za-z]*[a-z][A-Z][a-z]\w*`)
)

// isMap reports whether a page is about the code.
func isMap(name string) bool {
	return name == "ARCHITECTURE.md" || name == "CONTRIBUTING.md" || strings.HasPrefix(name, "docs/internals/")
}

// hasFile reports whether the path of a file of the tree ends with the pattern.
func (tr tree) hasFile(pattern string) bool {
	depth := strings.Count(pattern, "/") + 1
	return slices.ContainsFunc(tr.files, func(f *goFile) bool {
		parts := strings.Split(f.name, "/")
		matches, _ := path.Match(pattern, path.Join(parts[max(0, len(parts)-depth):]...))
		return matches
	})
}

// hasFolder reports whether a folder or a script of the tree has a path that ends with the given one.
func (tr tree) hasFolder(folder string) bool {
	return slices.ContainsFunc(tr.names, func(name string) bool { return strings.Contains("/"+name+"/", "/"+folder+"/") })
}

func TestMapsNameOnlyWhatExists(t *testing.T) {
	tr := load(t)
	texts := map[string]string{}
	for _, f := range tr.files {
		texts[f.name] = f.ast.Doc.Text()
	}
	for _, name := range tr.names {
		if isMap(name) {
			texts[name] = page(t, tr.top, name)
		}
	}
	for name, text := range texts {
		for _, file := range goFileName.FindAllString(text, -1) {
			if !tr.hasFile(file) {
				t.Errorf("%s names the file %s, which does not exist", name, file)
			}
		}
		for _, m := range folderName.FindAllStringSubmatch(strings.ReplaceAll(text, "\n", " "), -1) {
			if !tr.hasFolder(m[1]) {
				t.Errorf("%s names the folder %s, which does not exist", name, m[1])
			}
		}
	}
}

// A package comment that names most of its package's files is their list, and a reader relies on it.
func TestListsOfFilesAreComplete(t *testing.T) {
	comments, files := map[string]string{}, map[string][]string{}
	for _, f := range load(t).files {
		comments[f.dir] += f.ast.Doc.Text()
		if name := path.Base(f.name); !f.test && name != "doc.go" {
			files[f.dir] = append(files[f.dir], name)
		}
	}
	for dir, all := range files {
		listed := goFileName.FindAllString(comments[dir], -1)
		missing := slices.DeleteFunc(slices.Clone(all), func(name string) bool {
			return slices.ContainsFunc(listed, func(pattern string) bool {
				matches, _ := path.Match(pattern, name)
				return matches
			})
		})
		if len(missing) > 0 && 2*len(missing) < len(all) {
			t.Errorf("the comment of %s lists its files, but not %s", dir, strings.Join(missing, ", "))
		}
	}
}

func TestArchitectureHasEachPackage(t *testing.T) {
	tr := load(t)
	text := page(t, tr.top, "ARCHITECTURE.md")
	missing := map[string]bool{}
	for _, f := range tr.files {
		parts := strings.Split(f.dir, "/")
		if len(parts) < 2 || parts[0] == "cmd" {
			continue
		}
		folder := parts[0] + "/" + parts[1]
		if !strings.Contains(text, "`"+folder) && (parts[0] == "internal" || !strings.Contains(text, "`"+parts[1]+"`")) {
			missing[folder] = true
		}
	}
	for folder := range missing {
		t.Errorf("ARCHITECTURE.md does not say what %s is for", folder)
	}
}

func TestArchitectureHasNoStaleName(t *testing.T) {
	tr := load(t)
	known := map[string]bool{}
	for _, f := range tr.files {
		for n := range ast.Preorder(f.ast) {
			if name, ok := n.(*ast.Ident); ok {
				known[name.Name] = true
			}
		}
	}
	for _, span := range codeSpan.FindAllString(page(t, tr.top, "ARCHITECTURE.md"), -1) {
		for _, name := range goName.FindAllString(span, -1) {
			if !known[name] {
				t.Errorf("ARCHITECTURE.md names %s, which the code does not have", name)
			}
		}
	}
}

func TestEachPageIsInAnIndex(t *testing.T) {
	tr := load(t)
	for folder, index := range map[string]string{"docs": "README.md", "docs/internals": "docs/internals/README.md"} {
		linked := []string{index}
		for _, m := range link.FindAllStringSubmatch(page(t, tr.top, index), -1) {
			file, _, _ := strings.Cut(m[1], "#")
			linked = append(linked, path.Join(path.Dir(index), file))
		}
		for _, name := range tr.names {
			if path.Dir(name) == folder && strings.HasSuffix(name, ".md") && !slices.Contains(linked, name) {
				t.Errorf("%s has no link to %s", index, name)
			}
		}
	}
}
