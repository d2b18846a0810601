package health

import (
	"fmt"
	"strings"
	"time"
)

// span writes a duration for people.
func span(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(d/time.Second, 1))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d minutes", d.Round(time.Minute)/time.Minute)
	}
	return fmt.Sprintf("%d hours", d.Round(time.Hour)/time.Hour)
}

func milliseconds(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

// date writes seconds since 1970 in the local time zone.
func date(seconds uint64) string { return time.Unix(int64(seconds), 0).Format(time.DateTime) }

// sentence ends a text with a full stop.
func sentence(text string) string { return strings.TrimRight(text, "!. ") + "." }

// list joins names as a sentence does: "a, b and c".
func list(names []string, conjunction string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// are is "a is" or "a and b are".
func are(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return list(names, "and") + " are"
}

func count(is bool) int {
	if is {
		return 1
	}
	return 0
}
