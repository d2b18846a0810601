package vm

import (
	"slices"
	"testing"
)

const listFile = `# the mirror
deb [arch=amd64 signed-by=/k.gpg] http://mirror/debian bookworm main contrib # ours
deb-src http://mirror/debian bookworm main
deb http://mirror/debian bookworm-updates main
`

const sourcesFile = `Types: deb deb-src
# a comment
URIs: http://mirror/debian
Suites: bookworm
 bookworm-updates
Components: main
Signed-By:
 -----BEGIN PGP PUBLIC KEY BLOCK-----
 .
 -----END PGP PUBLIC KEY BLOCK-----

Types: deb
URIs: http://mirror/security
Suites: bookworm-security
Components: main
`

// Another suite comes from the archive of this one, with its options and keys.
func TestSources_With(t *testing.T) {
	var all sources
	all.add(listFile, false)
	all.add(sourcesFile, true)
	if len(all.lines) != 3 || len(all.paragraphs) != 2 {
		t.Fatalf("%d lines, %d paragraphs of %q", len(all.lines), len(all.paragraphs), all)
	}
	got := all.with("bookworm", "experimental")
	if want := []string{"deb [arch=amd64 signed-by=/k.gpg] http://mirror/debian experimental main contrib # ours\n"}; !slices.Equal(got.lines, want) {
		t.Errorf("lines %q, want %q", got.lines, want)
	}
	if want := []string{`Types: deb deb-src
URIs: http://mirror/debian
Suites: experimental
Components: main
Signed-By:
 -----BEGIN PGP PUBLIC KEY BLOCK-----
 .
 -----END PGP PUBLIC KEY BLOCK-----
`}; !slices.Equal(got.paragraphs, want) {
		t.Errorf("paragraphs %q, want %q", got.paragraphs, want)
	}
	if none := all.with("trixie", "experimental"); len(none.lines)+len(none.paragraphs) != 0 {
		t.Errorf("%q for a release that is not there", none)
	}
}
