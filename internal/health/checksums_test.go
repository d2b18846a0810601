package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
)

func TestChecksumsAreAdvisedOnlyWithInternalMetaData(t *testing.T) {
	for _, isExternal := range []bool{false, true} {
		s := newScene(2)
		if isExternal {
			s.disk.Disk.MetaDev, s.disk.Disk.MetaDevIdx = "/dev/meta", genl.MetaFlexExternal
		}
		text := fmt.Sprintf("%+v", Evaluate(s.Resource, Context{Node: "alpha"}))
		if !strings.Contains(text, "keeps no checksums") || strings.Contains(text, "--add") == isExternal || strings.Contains(text, "dm-integrity") != isExternal {
			t.Errorf("with external meta data %v: %s", isExternal, text)
		}
	}
}
