package option

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write docs/options.md")

const pageFile = "../../../docs/options.md"

const pageHead = `# Options

What the sections of a configuration file may say, and the commands that take the same options: ` + "`urbdadm net-options r0 --ping-int=5`" + `.

A number can have a suffix: K, M, G or T, or s for sectors of 512 bytes. Without one it counts what is named behind its range. "yes" can be left out, and ` + "`no-NAME`" + ` means ` + "`NAME no`" + `.

What is marked "no effect" is kept and shown, and does nothing yet. What is marked "fixed" counts when its object is made: ` + "`adjust`" + ` makes it anew.

This page is printed from the table that the programs use: ` + "`go test ./control/internal/option -update`" + `.
`

var pageParts = []struct {
	group Group
	title string
}{
	{GroupResource, "options: a resource"},
	{GroupNet, "net: a connection"},
	{GroupDisk, "disk: a disk"},
	{GroupDevice, "disk: a device"},
	{GroupPeerDevice, "disk: a resync"},
	{GroupStartup, "startup: wait-connect and wait-sync"},
	{GroupHandler, "handlers: programs that are run"},
	{GroupProxy, "proxy: DRBD Proxy"},
}

// page is docs/options.md.
func page() string {
	var b strings.Builder
	b.WriteString(pageHead)
	for _, part := range pageParts {
		fmt.Fprintf(&b, "\n## %s\n\n", part.title)
		if part.group == GroupHandler {
			b.WriteString("| handler | is run when |\n| --- | --- |\n")
		} else {
			b.WriteString("| option | values | default | what |\n| --- | --- | --- | --- |\n")
		}
		for _, o := range Options(part.group) {
			name := "`" + o.Name + "`" + o.marks()
			if part.group == GroupHandler {
				fmt.Fprintf(&b, "| %s | %s |\n", name, o.Help)
			} else {
				fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", name, o.Range(), o.Initial(), o.Help)
			}
		}
	}
	return b.String()
}

func (o *Option) marks() (s string) {
	if !o.Implemented {
		s = " (no effect)"
	}
	if o.CreateOnly {
		s += " (fixed)"
	}
	return s
}

// TestPage holds docs/options.md to the table.
func TestPage(t *testing.T) {
	want := page()
	if *update {
		if err := os.WriteFile(pageFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(pageFile); err != nil || string(got) != want {
		t.Errorf("docs/options.md is not what the table says (%v): go test ./control/internal/option -update", err)
	}
	for i := range optionTable {
		if o := &optionTable[i]; o.Help == "" || !strings.HasSuffix(o.Help, ".") {
			t.Errorf("%s %s: %q explains nothing", o.Section, o.Name, o.Help)
		}
	}
}
