package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// This file has the exporter's HTTP server. Its port needs no authentication, so the server limits what one client can
// take: time, connections, and queries of the daemon.

// limits keep one client that stalls from taking the exporter away from the others.
type limits struct {
	request     time.Duration // A client has this long to send its request.
	answer      time.Duration // The answer has to be made and read in this time. The daemon may take 9 s of it.
	idle        time.Duration // A connection is kept this long between two scrapes.
	connections int
}

var defaultLimits = limits{request: 5 * time.Second, answer: 30 * time.Second, idle: 2 * time.Minute, connections: 64}

// serve answers until ctx ends.
func serve(ctx context.Context, l net.Listener, from prometheus.Gatherer, most limits) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(&sharedGatherer{from: from}, promhttp.HandlerOpts{}))
	server := &http.Server{
		Handler: refuseBodies(mux), ConnState: (&connections{most: most.connections}).changed,
		ReadTimeout: most.request, WriteTimeout: most.answer, IdleTimeout: most.idle, MaxHeaderBytes: 16 << 10,
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// refuseBodies turns away a request that announces a body. No scrape has one, and the server would wait for the
// body before it sends the answer.
func refuseBodies(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			w.Header().Set("Connection", "close")
			http.Error(w, "This request has a body. Send GET /metrics without one.", http.StatusBadRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// connections bounds the open connections. At the limit it closes the one that has been quiet for longest. Refusing
// the newest would let a few silent clients lock Prometheus out.
type connections struct {
	most int

	mu   sync.Mutex
	open []net.Conn // The one whose state has changed last is at the end.
}

func (c *connections) changed(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = slices.DeleteFunc(c.open, func(other net.Conn) bool { return other == conn })
	if state == http.StateClosed || state == http.StateHijacked {
		return
	}
	c.open = append(c.open, conn)
	if len(c.open) > c.most {
		_ = c.open[0].Close() // Its goroutine gets the error, and ends.
		c.open = slices.Delete(c.open, 0, 1)
	}
}

// sharedGatherer asks the daemon one question at a time. A scrape that comes meanwhile gets the same answer. So the
// daemon's load is bounded, and a client that reads slowly holds nothing that another client needs.
type sharedGatherer struct {
	from prometheus.Gatherer

	mu      sync.Mutex
	running func() ([]*dto.MetricFamily, error) // It waits for the question that is under way. It is nil if there is none.
}

// Gather implements prometheus.Gatherer.
func (g *sharedGatherer) Gather() ([]*dto.MetricFamily, error) {
	g.mu.Lock()
	if g.running == nil {
		g.running = sync.OnceValues(func() ([]*dto.MetricFamily, error) {
			defer g.ended()
			return g.from.Gather()
		})
	}
	wait := g.running
	g.mu.Unlock()
	return wait()
}

func (g *sharedGatherer) ended() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running = nil
}
