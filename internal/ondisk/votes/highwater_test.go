package votes

import (
	"bytes"
	"os"
	"testing"
)

// The file grows beyond a sector and shrinks again, and the vote beside it stays as it is.
func TestHighWaterMarksComeBack(t *testing.T) {
	vote := File(t.TempDir(), "r0", 1, 0)
	file := HighWaterFile(vote)
	if err := Store(t.Context(), vote, []byte("a vote")); err != nil {
		t.Fatal(err)
	}
	if got, err := LoadHighWater(file); got != nil || err != nil {
		t.Errorf("a node that has stored only a vote has the high-water marks %x: %v", got, err)
	}
	for _, length := range []int{28, 496, 497, 1084, 61, 94} {
		want := bytes.Repeat([]byte{byte(length)}, length)
		if err := StoreHighWater(t.Context(), file, want); err != nil {
			t.Fatal(err)
		}
		if got, err := LoadHighWater(file); !bytes.Equal(got, want) || err != nil {
			t.Errorf("%d bytes come back as %x: %v", length, got, err)
		}
	}
	if got, err := Load(vote); string(got) != "a vote" || err != nil {
		t.Errorf("the vote is %q: %v", got, err)
	}
}

func TestDamagedHighWaterMarksAreRefused(t *testing.T) {
	file := HighWaterFile(File(t.TempDir(), "r0", 1, 0))
	if err := StoreHighWater(t.Context(), file, []byte("the marks")); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"empty": {}, "torn": whole[:100], "changed": bytes.Replace(whole, []byte("mark"), []byte("dark"), 1)} {
		if err := os.WriteFile(file, b, 0o644); err != nil {
			t.Fatal(err)
		}
		if got, err := LoadHighWater(file); got != nil || err == nil {
			t.Errorf("%s: got %q, and the error %v", name, got, err)
		}
	}
}
