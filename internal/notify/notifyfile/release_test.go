package notifyfile

import (
	"reflect"
	"testing"
)

func TestStoredBy06(t *testing.T) {
	got, err := Read("testdata/release-0.6.json")
	want := &Settings{Mail: []string{"root@example.org"}, URL: "https://example.org/hook", Program: "/usr/local/bin/page"}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}
