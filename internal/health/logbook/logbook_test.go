package logbook

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func TestWhatReachesHealth(t *testing.T) {
	var b Book
	for _, text := range []string{
		`{"level":"info","resource":"r0","message":"role"}`,
		`{"level":"warn","weight":"shown","resource":"r0","message":"connection state"}`,
		`{"level":"error","resource":"r0","error":"first","message":"a new kind of error"}`,
		`{"level":"error","resource":"r0","error":"second","why":["a","b"],"message":"a new kind of error"}`,
		`{"level":"warn","weight":"note","topic":"stranger","resource":"r0","from":"10.0.0.9","message":"Closing unexpected connection"}`,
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
		{told(false, ErrorWindow+time.Second), "a new kind of error: second: [a b]||2|false\n" + stranger},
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
	if text := Encode(entries); len(entries) > maxEntries || len(text) > MaxEncoding || Decode(text)[0].Text != "the error" {
		t.Errorf("%d entries in %d bytes:\n%s", len(entries), len(text), text)
	}
}

// A line counts by its level and its Mark, whatever its message is.
func TestRewordingChangesNoEntry(t *testing.T) {
	for _, c := range []struct {
		level zerolog.Level
		mark  Mark
		want  []Entry
	}{
		{zerolog.WarnLevel, Mark{}, []Entry{{}}},
		{zerolog.ErrorLevel, Mark{}, []Entry{{Counts: true}}},
		{zerolog.ErrorLevel, Shown, nil},
		{zerolog.ErrorLevel, Note.About(Stranger), []Entry{{Topic: Stranger}}},
		{zerolog.WarnLevel, Finding.About(DiskError).Then("Replace it."), []Entry{{Topic: DiskError, Next: "Replace it.", Counts: true}}},
	} {
		for _, message := range []string{"any words", "connection state", "journal", "a handler has failed"} {
			var b Book
			log := zerolog.New(&b)
			log.WithLevel(c.level).EmbedObject(c.mark).Msg(message)
			var got []Entry
			for _, e := range Decode(Encode(b.Entries("r0", true, time.Now()))) {
				got = append(got, Entry{Topic: e.Topic, Next: e.Next, Counts: e.Counts})
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%v with %+v and the message %q: %+v, want %+v", c.level, c.mark, message, got, c.want)
			}
		}
	}
}
