package apply

import (
	"testing"

	"github.com/urbd/urbd/internal/textfile"
)

func TestDifferingLinesHideASecretInUTF16(t *testing.T) {
	edited, err := textfile.EncodeLike([]byte("\xff\xfe"), []byte("net {\nshared-secret abc;\n}\n"))
	if err != nil || edited[len(edited)-1] != 0 {
		t.Fatalf("%q is not UTF-16: %v", edited, err)
	}
	if got := differingLines("net {\n}\n", string(edited)); got != "  + shared-secret \"...\";\n" {
		t.Errorf("%q", got)
	}
}

func TestPlanHidesArgumentsOfHandlers(t *testing.T) {
	for line, want := range map[string]string{
		`handlers { split-brain "/bin/echo --password=\"a b\""; fence-peer "/bin/fence"; }`: `handlers { split-brain "/bin/echo SECRET"; fence-peer "/bin/fence"; }`,
		`fence-peer "PASSWORD=a fence";`: `fence-peer "PASSWORD=SECRET fence";`,
		`"/bin/echo password";`:          `"..."`,
		`disk "/dev/my disk";`:           `disk "/dev/my disk";`,
	} {
		if got := differingLines("", line); got != "  + "+want+"\n" {
			t.Errorf("%s is shown as %s", line, got)
		}
	}
}
