package remote

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

func TestNodeThatDiesIsNotBlamedOnItsRelease(t *testing.T) {
	hello, err := jsonform.Marshal(head{Level: release.Current})
	if err != nil {
		t.Fatal(err)
	}
	install(t, map[string]string{"ssh": fmt.Sprintf(`read request; echo '%s%s'; exit $CODE`, replyMark, hello)})
	for code, want := range map[string]string{"255": "The connection was lost", "137": "It was killed"} {
		t.Setenv("CODE", code)
		s, err := Open("node", Undo, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Ask(struct{}{}, new(struct{})); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			err := s.Ask(struct{}{}, new(struct{}))
			if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, ErrNoSSH) != (code == "255") {
				t.Errorf("exit code %s: %v", code, err)
			}
		}
	}
}
