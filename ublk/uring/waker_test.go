package uring

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestWaker posts from several goroutines to a thread that sleeps without a
// timeout: a lost wake-up is a hang.
func TestWaker(t *testing.T) {
	const posters, posts = 4, 2000
	r, _ := newRing(t, Options{Entries: 8})
	w, err := NewWaker(r)
	if err != nil {
		t.Fatal(err)
	}
	var mailbox atomic.Int64
	var wg sync.WaitGroup
	for range posters {
		wg.Go(func() {
			for i := range posts {
				mailbox.Add(1)
				w.Wake()
				for i%64 == 0 && w.sleeping.Load() == 0 { // the next one finds the thread asleep
					time.Sleep(50 * time.Microsecond)
				}
			}
		})
	}
	for got := int64(0); got < posters*posts; {
		timeout := time.Duration(-1)
		w.Sleep()
		if mailbox.Load() > 0 {
			w.Awake()
			timeout = 0
		}
		if err := r.SubmitAndWait(1, timeout); err != nil {
			t.Fatal(err)
		}
		w.Awake()
		r.Dispatch()
		got += mailbox.Swap(0)
	}
	wg.Wait()
	t.Logf("%d posts, %d eventfd writes, %d enters", posters*posts, w.Wakes(), r.Stats().Enters)
	if w.Wakes() == 0 {
		t.Error("the thread never slept")
	}
	if err := w.Close(); err != nil {
		t.Error(err)
	}
	w.Wake() // after Close: nothing
}

func TestWakerCloseWhileWoken(t *testing.T) {
	r, _ := newRing(t, Options{Entries: 8})
	for range 100 {
		w, err := NewWaker(r)
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		w.Sleep()
		wg.Go(w.Wake)
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		wg.Wait()
	}
}

// Wakes returns how often Wake had to use the eventfd.
func (w *Waker) Wakes() uint64 { return w.wakes.Load() }
