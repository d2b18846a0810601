package release

import "testing"

func TestAccept(t *testing.T) {
	for _, c := range []struct {
		told  Level
		marks bool
		want  string
	}{
		{0, false, "beta runs urbd 0.4 or older, which does not work beside 0.7: upgrade it to 0.5 first"},
		{0, true, ""},
		{6, false, ""},
		{7, true, ""},
		{9, true, "beta runs urbd 0.9, which does not work beside 0.7: upgrade this machine to 0.8 first"},
	} {
		got := ""
		if err := Accept("beta", Of(c.told, c.marks)); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("a partner that tells %d, with marks %v: got %q, want %q", c.told, c.marks, got, c.want)
		}
	}
}
