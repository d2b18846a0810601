package sender

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/notify/notifyfile"
)

// This file is the part of "notify test" that a node and a witness share. The process that sends the real messages also
// sends the test, because a login has other variables, rights and perhaps another network.

// TestTimeout is how long a command waits for the result of SendTest.
const TestTimeout = SendTimeout + 15*time.Second

// A TestResult is what the sender of the real messages answers to "notify test".
type TestResult struct {
	Settings *notifyfile.Settings `json:"Settings"` // Those that the sender has used.
	Failures []string             `json:"Failures"` // One element per channel, which is empty after a success.
}

// SendTest sends a test message on all channels at once. s may be nil.
func SendTest(ctx context.Context, node string, s *notifyfile.Settings) TestResult {
	channels := Channels(s)
	result := TestResult{s, make([]string, len(channels))}
	var sending sync.WaitGroup
	for i, w := range channels {
		sending.Go(func() {
			if err := w.Send(ctx, Test(node)); err != nil {
				result.Failures[i] = Explain(err)
			}
		})
	}
	sending.Wait()
	return result
}

// ProxyAdvice returns a sentence for a failed test if this login has a proxy that the settings lack, and otherwise "".
func ProxyAdvice(s *notifyfile.Settings) string {
	isSet := func(name string) bool { return os.Getenv(name) != "" }
	if s == nil || s.URL == "" || s.Proxy != "" || !slices.ContainsFunc([]string{"https_proxy", "HTTPS_PROXY", "http_proxy", "HTTP_PROXY"}, isSet) {
		return ""
	}
	return "Messages do not use the proxy of this login. If the URL needs it, set the messages up again with --proxy-file."
}
