package openers

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
)

// This file is the daemon's side of the helper process.

// helper is the process that opens disks for the daemon. It is started when it is needed, and ends
// when it has had nothing to do for a while, or when the daemon ends.
type helper struct {
	command func() *exec.Cmd

	mu      sync.Mutex
	running *process
	last    uint64 // The number of the last session.
	active  int    // How many sessions have not ended.
	idle    *time.Timer
	closed  bool
}

// helperLinger is how long the helper waits for the next inquiry. Inquiries come in bursts.
const helperLinger = 10 * time.Second

// process is one run of the helper process.
type process struct {
	in       io.WriteCloser
	writing  sync.Mutex
	sessions sync.Map      // It maps the number of a session to its chan result.
	gone     chan struct{} // Closed when the process has stopped answering.
}

// session is one inquiry as the helper sees it.
type session struct {
	h       *helper
	p       *process
	number  uint64
	results chan result
}

var (
	errHelperGone = errors.New("the helper process has ended")
	errNoAnswer   = errors.New("the kernel has not answered")
)

func (h *helper) begin() (*session, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, errHelperGone
	}
	if h.running == nil || isClosed(h.running.gone) {
		p, err := start(h.command())
		if err != nil {
			return nil, fmt.Errorf("start the helper process: %w", err)
		}
		h.running = p
	}
	h.last++
	h.active++
	s := &session{h: h, p: h.running, number: h.last, results: make(chan result, 2)} // There is room for an answer that came too late, and for the one with Ended.
	s.p.sessions.Store(s.number, s.results)
	return s, nil
}

func (h *helper) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.dismiss()
}

// dismiss has the process end. The caller holds mu.
func (h *helper) dismiss() {
	if h.running != nil {
		_ = h.running.in.Close() // it may be gone already
		h.running = nil
	}
}

func (h *helper) sessionEnded() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.active--
	if h.idle != nil {
		h.idle.Stop()
	}
	h.idle = time.AfterFunc(helperLinger, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.active == 0 {
			h.dismiss()
		}
	})
}

func start(cmd *exec.Cmd) (*process, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{in: in, gone: make(chan struct{})}
	go func() {
		for decoder := jsonform.NewReader(out); ; {
			var r result
			if decoder.Read(&r) != nil {
				break
			}
			if results, ok := p.sessions.Load(r.Session); ok {
				results.(chan result) <- r
			}
		}
		close(p.gone)
		_ = in.Close()
		_ = cmd.Wait() // the sessions that it had fail with errHelperGone
	}()
	return p, nil
}

func (s *session) send(o op, path string) {
	s.p.writing.Lock()
	defer s.p.writing.Unlock()
	_ = jsonform.Write(s.p.in, step{s.number, o, path}) // await notices a helper that has gone
}

// await returns the answer to the last step, or errNoAnswer after a time.
func (s *session) await(timeout time.Duration) (result, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case r := <-s.results:
		if r.Err != "" {
			return r, errors.New(r.Err)
		}
		return r, nil
	case <-s.p.gone:
		return result{}, errHelperGone
	case <-timer.C:
		return result{}, errNoAnswer
	}
}

func (s *session) do(o op, path string) (result, error) {
	s.send(o, path)
	return s.await(stepTimeout)
}

// end returns when the helper has closed the disk. If the disk hangs, so does end.
func (s *session) end() {
	defer s.h.sessionEnded()
	defer s.p.sessions.Delete(s.number)
	s.send(opEnd, "")
	for {
		select {
		case r := <-s.results:
			if r.Ended {
				return
			}
		case <-s.p.gone:
			return
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
