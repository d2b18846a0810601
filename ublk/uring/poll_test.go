package uring

import (
	"testing"
	"time"
)

// A thread polls where nearly all waits are short, and soon stops where they are not.
func TestPollHistory_Waits(t *testing.T) {
	for _, row := range []struct {
		shorts int // between two long waits
		polls  bool
	}{{0, false}, {1, false}, {3, false}, {6, true}, {100, true}} {
		var h pollHistory
		polled := 0
		for i := range 1000 {
			if h.polls(0) {
				polled++
			}
			h.waited(i%(row.shorts+1) != 0)
		}
		if row.polls && polled < 900 || !row.polls && polled > 0 {
			t.Errorf("%d short waits to a long one: %d of 1000 are polled", row.shorts, polled)
		}
		for range 3 {
			h.waited(false)
		}
		if h.polls(0) {
			t.Errorf("%d short waits to a long one: it polls after three long ones", row.shorts)
		}
	}
}

// Beside a thread that computes hardly any time is lost by polling; one that came once costs little of it.
func TestPollHistory_Displaced(t *testing.T) {
	const slice, long = 3 * time.Millisecond, 10 * time.Minute
	h := pollHistory{credit: mostCredit}
	now, lost := time.Hour, time.Duration(0)
	for end := now + long; now < end; now += slice {
		if h.polls(now) {
			h.displaced(now, now+slice)
			lost += slice
		}
	}
	if lost == 0 || lost > long/1000 {
		t.Errorf("%v of %v are lost", lost, long)
	}
	now += time.Minute
	h.displaced(now, now+slice)
	if h.polls(now+slice) || !h.polls(now+slice+shortestPause) {
		t.Errorf("the pause after a calm minute ends at %v", h.resume)
	}
}

// What the kernel completes only once the thread enters it is found.
func TestPoll(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	timer, err := NewTimer(newMem(t, 4096, MemOptions{}))
	if err != nil {
		t.Fatal(err)
	}
	defer timer.Close()
	r.SQE().Await(timer).SetToken(h.token(1, 0))
	r.SQE().Nop().SetToken(h.token(2, 0))
	if done, err := r.poll(2, clock()+time.Millisecond); done || err != nil || r.Pending() > 0 {
		t.Fatalf("with one completion of two: done %v, %v, %d not submitted", done, err, r.Pending())
	}
	if err := timer.Set(200*time.Microsecond, 0); err != nil {
		t.Fatal(err)
	}
	for done, end := false, clock()+time.Minute; !done; { // others may want the CPU
		if done, err = r.poll(2, end); err != nil || clock() >= end {
			t.Fatalf("the timer is not found: %v", err)
		}
	}
	if n := r.Dispatch(); n != 2 {
		t.Errorf("%d completions", n)
	}
}

// A wait for nothing ends at its timeout, whether there is a place to poll or not.
func TestPollOrSleep(t *testing.T) {
	r, _ := newRing(t, Options{Entries: 8})
	t.Cleanup(func() { PollFirst(0, 0) })
	for places := range 2 {
		PollFirst(places, 100*time.Microsecond)
		r.pollHistory = pollHistory{credit: mostCredit}
		before, begin := r.Stats().Enters, clock()
		if err := r.pollOrSleep(1, time.Millisecond); err != nil {
			t.Fatal(err)
		}
		if enters := r.Stats().Enters - before; enters != uint64(1+places) || pollers.Load() != 0 {
			t.Errorf("%d places: %d enters, %d poll still", places, enters, pollers.Load())
		}
		if took := clock() - begin; took >= time.Millisecond && r.pollHistory.credit == mostCredit {
			t.Errorf("%d places: a wait of %v counts as short", places, took)
		}
	}
}
