package build

import (
	"runtime/debug"
	"testing"
)

func TestVersions(t *testing.T) {
	const hash = "de80b0e0123456789012345678901234567890ab"
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: hash}, {Key: "vcs.time", Value: "2026-12-21T11:00:00Z"}}
	for _, c := range []struct {
		name, module          string
		settings              []debug.BuildSetting
		version, revision, at string
	}{
		{"go install of a commit", "v0.0.0-20261221110000-de80b0e01234", nil, Current + "+gde80b0e0", "de80b0e01234", "20261221110000"},
		{"after a tag", "v1.2.4-0.20261221110000-de80b0e01234", nil, Current + "+gde80b0e0", "de80b0e01234", "20261221110000"},
		{"go install of a tag", "v1.2.3", nil, "1.2.3", "v1.2.3", ""},
		{"go build in a checkout", "v0.0.0-20261221110000-de80b0e01234+dirty", vcs, Current + "+gde80b0e0", hash, "2026-12-21T11:00:00Z"},
		{"without a stamp of the module", "(devel)", vcs, Current + "+gde80b0e0", hash, "2026-12-21T11:00:00Z"},
		{"without anything", "", nil, Current, "", ""},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}
		revision, at := revisionOf(info)
		if v := versionOf(info); v != c.version || revision != c.revision || at != c.at {
			t.Errorf("%s: %s, %s, %s", c.name, v, revision, at)
		}
	}
	if v := Version("v7"); v != "v7" {
		t.Errorf("the linker's word: %s", v)
	}
}
