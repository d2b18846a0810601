package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestScrubTimer(t *testing.T) {
	nights := func(month string, from, to int) (all []string) {
		for day := from; day <= to; day++ {
			all = append(all, fmt.Sprintf("%s %02d 01:30", month, day))
		}
		return all
	}
	for start, want := range map[int][]string{
		13: slices.Concat([]string{"Jan 13 12:10"}, nights("Jan", 14, 14), nights("Feb", 1, 14), nights("Mar", 1, 2)),
		15: slices.Concat(nights("Feb", 1, 14), nights("Mar", 1, 2)),
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(time.Date(2000, time.January, start, 12, 0, 0, 0, time.Local)))
			ctx, cancel := context.WithDeadline(t.Context(), time.Date(2000, time.March, 3, 0, 0, 0, 0, time.Local))
			defer cancel()
			var got []string
			scrubMonthly(ctx, io.Discard, 30*time.Minute, func() error {
				got = append(got, time.Now().Format("Jan 02 15:04"))
				return errors.New("exit status 2")
			})
			if !slices.Equal(got, want) {
				t.Errorf("a timer that starts on day %d scrubs at %q, want %q", start, got, want)
			}
		})
	}
}

func TestSystemdHasTheSameTimer(t *testing.T) {
	unit, err := os.ReadFile("../../scripts/dist/urbd-scrub.timer")
	if want := fmt.Sprintf("\nOnCalendar=*-*-01..%02d %02d:00\n", scrubNights, scrubHour); err != nil || !strings.Contains(string(unit), want) {
		t.Errorf("urbd-scrub.timer lacks %q: %v", want, err)
	}
}
