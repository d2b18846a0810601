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

// pageHead has ´ where the page has a backtick.
const pageHead = `# Options

This page lists the options of the configuration file, by the section that they belong in. A section can stand in a resource, or in ´common´ for all resources:

´´´
resource r0 {
    options { quorum majority; }
    net     { verify-alg sha256; }
    ...
}
´´´

After a change, run ´urbdadm adjust r0´ on every node. To try a value until the next ´adjust´, give it to a command, as in ´urbdadm net-options r0 --ping-int=5´.

- A number without a suffix counts the unit that stands behind its range. A size can have the suffix K, M or G, or s for sectors of 512 bytes. In the file it can also have T.
- ´NAME;´ alone means ´NAME yes;´, and ´no-NAME;´ means ´NAME no;´.
- An option that is marked "no effect" is accepted so that DRBD's configurations work. urbd warns about it.
- An option that is marked "fixed" cannot be changed on a connection or disk that is in use. ´adjust´ sets that object up anew.

The page is made from the table that the programs use, with ´go test ./control/internal/option -update´.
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
	b.WriteString(strings.ReplaceAll(pageHead, "´", "`"))
	for _, part := range pageParts {
		fmt.Fprintf(&b, "\n## %s\n\n", part.title)
		if part.group == GroupHandler {
			b.WriteString("| handler | is run when |\n| --- | --- |\n")
		} else {
			b.WriteString("| option | values | default | what it does |\n| --- | --- | --- | --- |\n")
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

// TestPage verifies docs/options.md against the table.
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
