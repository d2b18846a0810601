package release

import "testing"

func TestAccept(t *testing.T) {
	for told, want := range map[Level]string{
		0: "beta runs urbd 0.5 or older, which does not work beside 0.7: upgrade it to 0.6 first",
		6: "",
		7: "",
		8: "",
		9: "beta runs urbd with protocol level 9, which does not work beside level 7: upgrade this machine to a release with level 8 first",
	} {
		got := ""
		if err := Accept("beta", told); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("a partner that tells %d: got %q, want %q", told, got, want)
		}
	}
}
