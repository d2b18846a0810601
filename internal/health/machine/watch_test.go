package machine

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchFolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		answers := []string{"", "full", "full", "", "slow", "", "hangs"}
		var told []string
		WatchFolder(ctx, 3*time.Second, func() string {
			why := answers[0]
			answers = answers[1:]
			switch why {
			case "slow":
				time.Sleep(time.Minute)
				return ""
			case "hangs":
				cancel()
				<-t.Context().Done()
			}
			return why
		}, func(why string) { told = append(told, why) })
		if want := []string{"full", "", "its file system does not answer", ""}; !slices.Equal(told, want) {
			t.Errorf("told %q, want %q", told, want)
		}
	})
}
