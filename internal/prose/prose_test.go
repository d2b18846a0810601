package prose

import (
	"strings"
	"testing"
)

func TestSize(t *testing.T) {
	for bytes, want := range map[uint64]string{
		0: "0 KiB", 512: "0.5 KiB", 1023 << 10: "1023 KiB", 1 << 20: "1 MiB", 3 << 29: "1.5 GiB", 1 << 60: "1024 PiB",
	} {
		if got := Size(bytes); got != want || Sectors(bytes/512) != want {
			t.Errorf("%d bytes are %q, and as sectors %q; want %q", bytes, got, Sectors(bytes/512), want)
		}
	}
}

func TestList(t *testing.T) {
	for names, want := range map[string]string{"": "", "a": "a", "a b": "a or b", "a b c": "a, b or c"} {
		if got := List(strings.Fields(names), "or"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
