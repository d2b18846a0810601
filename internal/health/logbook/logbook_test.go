package logbook

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestWhatReachesHealth(t *testing.T) {
	var b Book
	for _, text := range []string{
		`{"level":"info","resource":"r0","message":"role"}`,
		`{"level":"warn","resource":"r0","message":"connection state"}`,
		`{"level":"error","resource":"r0","error":"first","message":"a new kind of error"}`,
		`{"level":"error","resource":"r0","error":"second","why":["a","b"],"message":"a new kind of error"}`,
		`{"level":"warn","resource":"r0","from":"10.0.0.9","message":"Closing unexpected connection"}`,
		`{"level":"warn","message":"mlockall"}`,
		`{"level":"error","message":"the last daemon crashed"}`,
		`{"level":"error","resource":"r1","message":"of another resource"}`,
		`{"level":"error"`,
	} {
		fmt.Fprintln(&b, text)
	}
	told := func(withNode bool, after time.Duration) (all string) {
		for _, e := range Decode(Encode(b.Entries("r0", withNode, time.Now().Add(after)))) {
			all += fmt.Sprintf("%s|%s|%d|%v\n", e.Text, e.From, e.Count, e.Counts)
		}
		return all
	}
	const stranger = "Closing unexpected connection|10.0.0.9|1|false\n"
	const lately = "a new kind of error: second: [a b]||2|true\nthe last daemon crashed||1|true\n" + stranger
	for _, c := range []struct{ got, want string }{
		{told(false, 0), lately},
		{told(true, 0), lately + "mlockall||1|false\n"},
		{told(false, Lately+time.Second), "a new kind of error: second: [a b]||2|false\n" + stranger},
	} {
		if c.got != c.want {
			t.Errorf("got\n%swant\n%s", c.got, c.want)
		}
	}
	b.Forget("r0", Stranger)
	if strings.Contains(told(false, 0), stranger) {
		t.Error("the stranger is not forgotten")
	}
}

func TestAFloodOfWarningsHidesNoError(t *testing.T) {
	var b Book
	fmt.Fprintln(&b, `{"level":"error","resource":"r0","message":"the error"}`)
	for i := range 1000 {
		fmt.Fprintf(&b, `{"level":"warn","resource":"r0","message":"%d %s"}`, i, strings.Repeat("<", 1000))
	}
	entries := b.Entries("r0", true, time.Now())
	if text := Encode(entries); len(entries) > mostEntries || len(text) > LongestEncoding || Decode(text)[0].Text != "the error" {
		t.Errorf("%d entries in %d bytes:\n%s", len(entries), len(text), text)
	}
}

// A message that is reworded must not lose its rule.
func TestEveryRuleHasItsMessage(t *testing.T) {
	var source strings.Builder
	for _, folder := range []string{"cmd/urbd", "control/node", "transport/tcp"} {
		err := filepath.WalkDir("../../../"+folder, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			source.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range rules {
		if !strings.Contains(source.String(), `"`+r.begins) {
			t.Errorf("the daemon logs nothing that begins with %q: change the rule in rules.go with the message", r.begins)
		}
	}
}
