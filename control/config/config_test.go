package config

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const confDir = "../../testdata/conf"

// confFiles returns the good configurations.
func confFiles(t testing.TB) []string {
	t.Helper()
	files, err := filepath.Glob(confDir + "/*.conf")
	if err != nil || len(files) < 20 {
		t.Fatalf("%d configurations in %s, want at least 20 (%v)", len(files), confDir, err)
	}
	return append(files, "../../testdata/demo.conf")
}

// nodeOf returns the host name that the first line of a configuration asks for.
func nodeOf(t testing.TB, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	if node, ok := strings.CutPrefix(line, "# node: "); ok {
		return node
	}
	return "alpha"
}

func noLocal(Address) bool { return false }

func load(t testing.TB, file string) (*Tree, *Resources) {
	t.Helper()
	tree, err := Load(Disk{}, file, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	resources, err := tree.Resolve()
	if err != nil {
		t.Fatal(err)
	}
	return tree, resources
}

func dump(t testing.TB, tree *Tree, style DumpStyle) string {
	t.Helper()
	var out bytes.Buffer
	if err := tree.Dump(&out, style); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// drbdadm runs the original. DRBD's version is given because no module is loaded.
func drbdadm(t testing.TB, node string, args ...string) string {
	t.Helper()
	path, err := exec.LookPath("drbdadm")
	if err != nil {
		t.Fatal("this test compares with drbdadm: apt-get install drbd-utils")
	}
	cmd := exec.Command(path, args...)
	cmd.Env = append(os.Environ(), "DRBD_DRIVER_VERSION_OVERRIDE=9.2.8", "__DRBD_NODE__="+node)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("drbdadm %s: %v\n%s", strings.Join(args, " "), err, stderr.String())
	}
	return string(out)
}

// TestDumpAsDRBD compares our dump with the original's, byte for byte.
func TestDumpAsDRBD(t *testing.T) {
	for _, file := range confFiles(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			node := nodeOf(t, file)
			tree, resources := load(t, file)
			resources.ResolveAfter(node, noLocal)
			got := dump(t, tree, resources.StyleFor(node, noLocal))
			got = regexp.MustCompile(`(?m)^ *cmd-timeout-.*\n`).ReplaceAllString(got, "") // drbdadm 9.22 forgets them.
			want := drbdadm(t, node, "-c", file, "dump")
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("dump differs from drbdadm's (-drbdadm +ours):\n%s", diff)
			}
		})
	}
}

// ignorePlaces makes trees comparable that were read from different texts.
var ignorePlaces = cmp.Options{
	cmp.Comparer(func(a, b Pos) bool { return true }),
	cmp.Comparer(func(a, b *Option) bool { return a == b }),
	cmp.FilterPath(func(p cmp.Path) bool {
		name := p.Last().String()
		return name == ".Warnings" || name == ".Name" && p.Index(-2).Type().Name() == "ConnectionSection"
	}, cmp.Ignore()),
}

// checkRoundTrip dumps tree and parses that again.
func checkRoundTrip(t testing.TB, files Files, tree *Tree) {
	t.Helper()
	text := dump(t, tree, DumpStyle{Complete: true})
	p := newParser(files, tree.File)
	var err error
	func() {
		defer catch(&err)
		p.file(tree.File, []byte(text))
	}()
	if err != nil {
		t.Fatalf("dump is no configuration: %v\n%s", err, text)
	}
	if diff := cmp.Diff(canonical(tree), canonical(p.tree), ignorePlaces); diff != "" {
		t.Fatalf("the dump of a configuration means something else (-before +after):\n%s\n%s", diff, text)
	}
}

// canonical removes sections without content, which Dump does not show.
func canonical(t *Tree) *Tree {
	drop := func(s *Settings) *Settings {
		if s == nil || len(s.List)+len(s.Plugins)+len(s.Unknown) == 0 {
			return nil
		}
		return s
	}
	sections := func(s *Sections) {
		for i := range s {
			s[i] = drop(s[i])
		}
	}
	if t.Common != nil {
		sections(&t.Common.Sections)
	}
	for _, r := range t.Resources {
		sections(&r.Sections)
		for _, h := range r.Hosts {
			h.Options = drop(h.Options)
			for _, v := range h.Volumes {
				v.Options = drop(v.Options)
			}
		}
		for _, v := range r.Volumes {
			v.Options = drop(v.Options)
		}
		for _, c := range r.Connections {
			c.Net, c.Disk = drop(c.Net), drop(c.Disk)
			for _, v := range c.Volumes {
				v.Disk = drop(v.Disk)
			}
		}
		for _, m := range r.Meshes {
			m.Net = drop(m.Net)
		}
	}
	return t
}

func TestRoundTrip(t *testing.T) {
	for _, file := range confFiles(t) {
		t.Run(filepath.Base(file), func(t *testing.T) {
			tree, _ := load(t, file)
			checkRoundTrip(t, Disk{}, tree)
		})
	}
}
