package terminal

import (
	"io"
	"slices"
	"strings"
	"testing"
)

func TestEachQuestionTakesOneLine(t *testing.T) {
	in := strings.NewReader(" yes\r\nY\ny\nyes")
	got := []bool{
		Confirmed(in, io.Discard), IsYes(t.Context(), in, io.Discard, "?"), Confirmed(in, io.Discard),
		Confirmed(in, io.Discard), Confirmed(in, io.Discard),
	}
	if want := []bool{true, true, false, true, false}; !slices.Equal(got, want) {
		t.Errorf("answers %v, want %v", got, want)
	}
}
