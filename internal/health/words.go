package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/prose"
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

// sentence ends a text with a full stop.
func sentence(text string) string { return strings.TrimRight(text, "!. ") + "." }

// are is "a is" or "a and b are".
func are(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return prose.List(names, "and") + " are"
}

func count(is bool) int {
	if is {
		return 1
	}
	return 0
}
