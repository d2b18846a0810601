package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// startServer serves one metric on the loopback address, and returns that address.
func startServer(t *testing.T, most limits) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "answer", Help: "A metric."}))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- serve(ctx, l, registry, most) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// stall sends the beginning of a request, and no more.
func stall(t *testing.T, address, beginning string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	fmt.Fprint(c, beginning)
	return c
}

func awaitHangUp(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute)) // It fails only on a closed connection.
	if _, err := io.ReadAll(c); err != nil && !strings.Contains(err.Error(), "reset by peer") {
		t.Errorf("the server has kept the connection: %v", err)
	}
}

var stalls = map[string]string{
	"silence":        "",
	"half a header":  "GET /metrics HTTP/1.1\r\nHo",
	"a missing body": "GET /metrics HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n",
	"missing chunks": "GET /metrics HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n",
	"an idle client": "GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n",
}

// No time limit ends during this test, so the scrape has to get through beside the clients that stall.
func TestScrapeBesideClientsThatStall(t *testing.T) {
	for name, beginning := range stalls {
		t.Run(name, func(t *testing.T) {
			const room = 32
			address := startServer(t, limits{request: time.Hour, answer: time.Hour, idle: time.Hour, connections: room})
			oldest := stall(t, address, "")
			for range room {
				stall(t, address, beginning)
			}
			awaitHangUp(t, oldest)
			client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
			answer, err := client.Get("http://" + address + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close()
			if text, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(text), "answer 0") {
				t.Errorf("%s: %q, %v", answer.Status, text, err)
			}
		})
	}
}

func TestClientsThatStallAreDropped(t *testing.T) {
	address := startServer(t, limits{request: 50 * time.Millisecond, answer: time.Hour, idle: 50 * time.Millisecond, connections: 64})
	for name, beginning := range stalls {
		t.Run(name, func(t *testing.T) { awaitHangUp(t, stall(t, address, beginning)) })
	}
}
