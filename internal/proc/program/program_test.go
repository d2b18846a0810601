package program

import "testing"

func TestAFailureSaysWhatTheProgramHasSaid(t *testing.T) {
	if err := Run(t.Context(), "/bin/sh", "-c", "echo fine"); err != nil {
		t.Error(err)
	}
	err := Run(t.Context(), "/bin/sh", "-c", "echo a; echo b. >&2; exit 3")
	if want := "'sh -c echo a; echo b. >&2; exit 3' has failed (exit status 3): a b"; err == nil || err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}

func TestOneLine(t *testing.T) {
	if got, want := OneLine("a\x1b[2J\r\nb\xff.\n"), "a [2J b?"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
