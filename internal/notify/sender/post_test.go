package sender

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/notify/notifyfile"
)

const markedUp = "@everyone <!channel> <users/all> <@1> <at>Ann</at> *a* _b_ ``` `c` [d](http://e) <http://f|g> {{DATE(2027-01-01T00:00:00Z)}} &amp; größe"

func findings(count int, reason string) Message {
	var due []alerts.Item
	for i := range count {
		due = append(due, alerts.Item{Change: alerts.Appeared, Level: alerts.Critical, Details: alerts.Details{Resource: fmt.Sprint("r_", i), Kind: "no-quorum", Reason: reason, Next: reason}})
	}
	return compose("alpha", due)
}

func TestEachReceiverShowsTheMessage(t *testing.T) {
	for _, c := range []struct {
		url     string
		format  notifyfile.Format
		receive receiver
		signal  string // For a critical message.
	}{
		{"hooks.slack.com/services/T0/B0/" + token, "", slack, ""},
		{"chat.example.org/hooks/" + token, notifyfile.Slack, slack, ""},
		{"discord.com/api/webhooks/1/" + token, "", discord, ""},
		{"Discordapp.com/api/v10/webhooks/1/" + token + "/slack?thread_id=2", "", discord, ""},
		{"prod-1.westeurope.logic.azure.com:443/workflows/1/triggers/manual/paths/invoke?sig=" + token, "", teams, ""},
		{"a.b.environment.api.powerplatform.com:443/powerautomate/automations/direct/workflows/1/triggers/manual/paths/invoke?sig=" + token, "", teams, ""},
		{"chat.googleapis.com/v1/spaces/A/messages?key=a&token=" + token, "", googleChat, ""},
		{"push.example.org/gotify/message?token=" + token, "", gotify, "8"},
		{"ntfy.sh/" + token, "", ntfy, "5"},
		{"ntfy.example.org/" + token + "?priority=low", "", ntfy, "low"},
		{"push.example.org/" + token, notifyfile.Ntfy, ntfy, "5"},
		{"hc-ping.com/" + checkUUID, "", healthchecks, "fail"},
		{"hc-ping.com/abcdefghijklmnopqrstuv/storage?create=1", "", healthchecks, "fail"},
		{"checks.example.org/ping/" + checkUUID + "/", "", healthchecks, "fail"},
	} {
		proxy := newMockProxy(t, c.receive)
		way := Channels(&notifyfile.Settings{URL: "http://" + c.url, Format: c.format, Proxy: proxy.url})[0]
		for _, sample := range []struct {
			m    Message
			want string
		}{
			{Test("alpha"), "Messages of this machine reach you."},
			{findings(1, markedUp), "reason: " + markedUp + "\n"},
			{findings(1, strings.Repeat("<`😀", 400)), "reason: <`😀<`😀"},
			{findings(30, strings.Repeat(markedUp, 10)), "CRITICAL: r_19 no-quorum\n"},
		} {
			if err := way.Send(t.Context(), sample.m); err != nil {
				t.Errorf("%s: %s", c.url, Explain(err))
				break
			}
			d := proxy.take()[0]
			text := strings.ReplaceAll(d.text, zeroWidthSpace, "")
			if !strings.HasPrefix(strings.TrimSpace(text), sample.m.Subject+"\n") || !strings.Contains(text, sample.want) || len(d.markup) > 0 {
				t.Errorf("%s shows %.300q with the markup %.3q; want %q", c.url, text, d.markup[:min(len(d.markup), 9)], sample.want)
				break
			}
			if !sample.m.isTest && d.signal != c.signal {
				t.Errorf("%s gets the signal %q, want %q", c.url, d.signal, c.signal)
			}
		}
	}
}

func TestOtherURLsKeepOurJSON(t *testing.T) {
	proxy := newMockProxy(t, func(r *http.Request, body []byte) display {
		return display{status: 200, text: r.URL.String() + " " + r.Header.Get("Content-Type") + " " + string(body)}
	})
	const body = `{"node":"alpha","level":"ok","subject":"urbd on alpha: test",` +
		`"text":"urbd on alpha: test\n\nThis is a test. Messages of this machine reach you.\n","news":[]}`
	for address, format := range map[string]notifyfile.Format{
		"example.org/a%2Fb?z=1&a=%20": "", "hooks.slack.com.example.org/services/a": "", "example.org/?to=discord.com/api/webhooks/1": "",
		"hooks.slack.com/triggers/T0/1/a": "", "ntfy.sh/a?tpl=yes&m=%7B%7B.text%7D%7D": "", "hc-ping.com/" + checkUUID + "/fail": "",
		"discord.com/api/webhooks/1/a": notifyfile.JSON,
	} {
		s := &notifyfile.Settings{URL: "http://" + address, Format: format, Proxy: proxy.url}
		if err := Channels(s)[0].Send(t.Context(), Test("alpha")); err != nil {
			t.Fatal(err)
		}
		if got := proxy.take()[0].text; got != s.URL+" application/json "+body {
			t.Errorf("%s gets %s", address, got)
		}
	}
}

func TestARefusalShowsTheAnswerWithoutSecrets(t *testing.T) {
	const address = "http://ann:Geheim%26Wort@private-host.example.org/x7/Pa%C3%9Fwort-AbCdEfGh12345678?sig=Qw%2BEr%2FTyUiOp%3D&Zq9"
	secrets := []string{"ann", "geheim", "wort", "private", "x7", "abcdef", "345678", "qw", "tyuiop", "zq9", "bob", "hunter2",
		base64.StdEncoding.EncodeToString([]byte("ann:Geheim&Wort"))[:12], base64.StdEncoding.EncodeToString([]byte("bob:hunter2"))[:12]}
	for name, echo := range map[string]func(string) string{
		"as it is": func(text string) string { return text }, "in capitals": strings.ToUpper, "for a URL": url.QueryEscape, "for HTML": html.EscapeString,
		"decoded":   func(text string) string { return must(url.PathUnescape(text)) },
		"for JSON":  func(text string) string { return strings.ReplaceAll(string(must(json.Marshal(text))), "/", `\/`) },
		"cut short": func(text string) string { return text[:strings.Index(text, "Gh123")] },
	} {
		proxy := newMockProxy(t, func(r *http.Request, _ []byte) display {
			user, password, _ := r.BasicAuth()
			return refusal(404, "Unknown Webhook\x1b[2J\n"+echo(strings.Join([]string{user, password, r.Header.Get("Authorization"), r.Header.Get("Proxy-Authorization"), r.URL.String()}, " ")))
		})
		err := Channels(&notifyfile.Settings{URL: address, Proxy: strings.Replace(proxy.url, "//", "//bob:hunter2@", 1)})[0].Send(t.Context(), Test("alpha"))
		if err == nil || err.Error() != "the server has answered 404 Not Found" || !strings.HasPrefix(Explain(err), err.Error()+": Unknown Webhook [2J ") {
			t.Fatalf("%s: %v", name, Explain(err))
		}
		for _, secret := range secrets {
			if strings.Contains(strings.ToLower(Explain(err)), strings.ToLower(secret)) {
				t.Errorf("%s: %q is in %s", name, secret, Explain(err))
			}
		}
	}
	for want, c := range map[string]struct {
		url     string
		format  notifyfile.Format
		receive receiver
	}{
		"Field 'message' is required":                        {"push.example.org/message?token=" + token, notifyfile.JSON, gotify},
		`{"message": "Cannot send an empty message", "code"`: {"discord.com/api/webhooks/1/" + token, notifyfile.JSON, discord},
		"the server has ignored the message: OK (not found)": {"hc-ping.com/0" + checkUUID[1:], "", healthchecks},
	} {
		s := &notifyfile.Settings{URL: "http://" + c.url, Format: c.format, Proxy: newMockProxy(t, c.receive).url}
		if got := SendTest(t.Context(), "alpha", s).Failures[0]; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestATunnelThroughAProxy(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Header.Get("Proxy-Authorization") != "Basic "+base64.StdEncoding.EncodeToString([]byte("bob:a#b")) {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		far := must(net.Dial("tcp", server.Listener.Addr().String()))
		near, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { io.Copy(far, near); far.Close() }()
		io.Copy(near, far)
		near.Close()
	}))
	defer proxy.Close()
	closed := newHook(t)
	closed.Close()
	for address, want := range map[string]string{
		strings.Replace(proxy.URL, "//", "//bob:a%23b@", 1): "this machine does not trust the certificate of the server",
		strings.Replace(proxy.URL, "//", "//bob:wrong@", 1): "the proxy has answered 407 Proxy Authentication Required",
		closed.URL:             "the proxy cannot be reached: connection refused",
		"http://proxy.invalid": "the name of the proxy cannot be resolved",
	} {
		if got := SendTest(t.Context(), "alpha", &notifyfile.Settings{URL: "https://hook.invalid/" + token, Proxy: address}).Failures[0]; got != want {
			t.Errorf("%s: got %q, want %q", address, got, want)
		}
	}
}

func TestHealthchecksIsDownWhileAnyFindingLasts(t *testing.T) {
	proxy := newMockProxy(t, healthchecks)
	channels := Channels(&notifyfile.Settings{URL: "http://hc-ping.com/" + checkUUID, Proxy: proxy.url})
	alpha := &Sender{Node: "alpha", Period: time.Hour, Path: "/dev/null/book"}
	beta := &Sender{Node: "beta", Period: time.Hour, Path: "/dev/null/book"}
	alpha.Ask = func(context.Context) []Peer { return []Peer{{"beta", beta.state}} }
	// poll lets some periods pass with a poll in each, and compares the pings of that time.
	poll := func(teller *Sender, periods int, want string, topics ...string) {
		t.Helper()
		var seen alerts.Poll
		for _, topic := range topics {
			s := alerts.Observation{Topic: topic, Level: alerts.Warning, Details: alerts.Details{Kind: topic}}
			if topic == "service-moved" {
				s.Count, s.At = 1, Now()
			}
			seen.Observations = append(seen.Observations, s)
		}
		for range periods {
			teller.Round(t.Context(), channels, seen)
			period := alerts.Time(teller.Period.Milliseconds())
			teller.state.Ledgers[channels[0].key].Shift(-period)
			teller.heartbeatAt -= period
		}
		var got []string
		for _, d := range proxy.take() {
			got = append(got, d.signal)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("the pings are %q, want %q", got, want)
		}
	}
	poll(alpha, firstHeartbeat+heartbeatInterval+1, "success success")
	poll(alpha, 2, "fail", "a", "b")
	poll(alpha, 5, "fail fail", "b") // A heartbeat, and the end of a.
	poll(beta, 2, "fail", "c")
	poll(alpha, 9, "fail fail fail") // b ends between two heartbeats, and beta still has c.
	poll(beta, 5, "fail success")
	poll(alpha, 6, "fail success", "service-moved")

	if err := channels[0].Send(t.Context(), Test("alpha")); err != nil || proxy.take()[0].signal != "log" {
		t.Errorf("a test changes the status, or fails: %v", err)
	}
}
