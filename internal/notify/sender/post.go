package sender

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"syscall"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/notify/notifyfile"
)

// This file posts a message to the configured URL, directly or through a proxy. The URL may contain a token, so no
// error may quote any part of it.

// answerLimit is how many bytes of a receiver's answer are read.
const answerLimit = 16 << 10

func newRequest(ctx context.Context, s *notifyfile.Settings, m Message) (*http.Request, error) {
	u, err := url.Parse(s.URL)
	if err != nil {
		return nil, err
	}
	header := http.Header{"User-Agent": {"urbd"}}
	var body []byte
	switch value := formats[formatOf(s)](m, u, header).(type) {
	case string:
		header.Set("Content-Type", "text/plain; charset=utf-8")
		body = []byte(value)
	default:
		header.Set("Content-Type", "application/json")
		if body, err = jsonform.Marshal(value); err != nil {
			return nil, err
		}
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), bytes.NewReader(body))
	if err == nil {
		q.Header = header
	}
	return q, err
}

// A proxyRefusal is the status with which a proxy has refused a request.
type proxyRefusal int

func (status proxyRefusal) Error() string {
	return fmt.Sprintf("the proxy has answered %d %s", int(status), http.StatusText(int(status)))
}

// post follows no redirection, which would lose the body or hand it to another server.
func post(ctx context.Context, s *notifyfile.Settings, m Message) error {
	q, err := newRequest(ctx, s, m)
	if err != nil {
		return withoutURL(err)
	}
	proxy, err := http.ProxyFromEnvironment(q)
	if s.Proxy != "" {
		proxy, err = url.Parse(s.Proxy)
	}
	if err != nil {
		return errors.New("the URL of the proxy is malformed")
	}
	transport := &http.Transport{Proxy: http.ProxyURL(proxy), DisableKeepAlives: true,
		OnProxyConnectResponse: func(_ context.Context, _ *url.URL, _ *http.Request, r *http.Response) error {
			if r.StatusCode != http.StatusOK {
				return proxyRefusal(r.StatusCode)
			}
			return nil
		}}
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	r, err := client.Do(q)
	if err != nil {
		return withoutURL(err)
	}
	defer r.Body.Close()
	f := formatOf(s)
	if r.StatusCode/100 == 2 && f != notifyfile.Healthchecks {
		return nil // The body is not awaited, so that a slow one does not get the message sent twice.
	}
	answer, _ := io.ReadAll(io.LimitReader(r.Body, answerLimit)) // The status counts, also if the rest is lost.
	switch {
	case r.StatusCode == http.StatusProxyAuthRequired:
		err = proxyRefusal(r.StatusCode)
	case r.StatusCode/100 != 2: // The server's own words for the status may repeat the URL.
		err = fmt.Errorf("the server has answered %d %s", r.StatusCode, http.StatusText(r.StatusCode))
	case isIgnored(f, string(answer)):
		err = errors.New("the server has ignored the message")
	default:
		return nil
	}
	return detailedError{err, oneLine(redact(string(answer), q.URL, proxy), 500)}
}

// withoutURL says what has failed in our own words. Those of the library have the URL, and even its host may be a secret.
func withoutURL(err error) error {
	if refusal, is := errors.AsType[proxyRefusal](err); is {
		return refusal
	}
	who := "the server"
	if op, is := errors.AsType[*net.OpError](err); is && op.Op == "proxyconnect" {
		who = "the proxy"
	}
	if _, is := errors.AsType[*net.DNSError](err); is {
		return fmt.Errorf("the name of %s cannot be resolved", who)
	}
	if _, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return fmt.Errorf("this machine does not trust the certificate of %s", who)
	}
	if errno, is := errors.AsType[syscall.Errno](err); is {
		return fmt.Errorf("%s cannot be reached: %w", who, errno)
	}
	return fmt.Errorf("%s has given no proper answer", who)
}
