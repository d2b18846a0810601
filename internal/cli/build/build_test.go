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

func TestEarlierReleasesHaveNames(t *testing.T) {
	for version, want := range map[string]string{
		"de80b0e": "0.1", "32a18c2a": "0.2", "7250e22c": "0.3", "v0.0.0-20261221110000-7250e22c1234": "0.3",
		"7250e22c-dirty": "7250e22c-dirty", "0.4+g12345678": "0.4+g12345678", "next": "next", "": "",
	} {
		if got := Name(version); got != want {
			t.Errorf("%q is called %q, want %q", version, got, want)
		}
	}
}

func TestIsBefore04(t *testing.T) {
	for version, want := range map[string]bool{
		"de80b0e": true, "7250e22c": true, "7250e22c-dirty": true, "1234abcd": true, "devel": true, "v0.3": true, "0.3.1": true,
		"v0.0.0-20261221110000-7250e22c1234": true, "v0.0.0-20261221110000-1234abcd1234+dirty": true,
		"9bcac146": false, "0.4": false, "0.4+g12345678": false, "0.30": false, "1.0.3": false, "next": false, Version(""): false,
	} {
		if got := IsBefore04(version); got != want {
			t.Errorf("%q: %v, want %v", version, got, want)
		}
	}
}
