package main

import (
	"fmt"
	"strconv"
	"strings"
)

// syncState is what "urbdsetup events2 --statistics" said of the peer device up to
// one of its lines.
type syncState struct {
	Replication string
	Disk        string  // the peer's
	OutOfSync   int64   // KiB
	Done        float64 // percent of a resync
	Rate        float64 // MiB/s, lately
	ETA         string  // seconds
}

func (s *syncState) String() string {
	return fmt.Sprintf("replication %s, peer's disk %s, out of sync %d KiB", s.Replication, s.Disk, s.OutOfSync)
}

// finished tells whether there is nothing left to synchronise.
func (s *syncState) finished() bool { return s.Replication == "Established" && s.Disk == "UpToDate" }

// parseEvents returns the state after each line about a peer device. A line says only
// what changed.
func parseEvents(text string) (states []syncState) {
	var now syncState
	whole := text[:strings.LastIndexByte(text, '\n')+1]
	for line := range strings.Lines(whole) {
		words := strings.Fields(line)
		if len(words) < 2 || words[1] != "peer-device" {
			continue
		}
		for _, w := range words[2:] {
			key, value, _ := strings.Cut(w, ":")
			now.set(key, value)
		}
		states = append(states, now)
	}
	return states
}

func (s *syncState) set(key, value string) {
	switch key {
	case "replication":
		s.Replication, s.Done = value, 0
	case "peer-disk":
		s.Disk = value
	case "out-of-sync":
		s.OutOfSync, _ = strconv.ParseInt(value, 10, 64)
	case "done":
		s.Done, _ = strconv.ParseFloat(value, 64)
	case "dbdt1":
		s.Rate, _ = strconv.ParseFloat(value, 64)
	case "eta":
		s.ETA = value
	}
}

// follow begins to collect the events of n's daemon.
func (n *node) follow() {
	n.events = n.Start("events", "env", "URBD_EVENTS_PATIENCE=0", n.dir+"/urbdsetup", "events2", "--statistics", resource)
	n.s.await("the first events on "+n.Name, func() (string, bool) { return "none came", n.mark() > 0 })
}

// mark is how many events of the peer device there are: watchSync looks at later ones.
func (n *node) mark() int { return len(parseEvents(n.events.Log())) }

// watchSync shows how a resync from n that began after mark proceeds until both sides
// are UpToDate. It returns how many KiB it had to go through.
func (n *node) watchSync(mark int) (total int64) {
	b := progressBar{s: n.s}
	n.s.await("the resync", func() (string, bool) {
		all := parseEvents(n.events.Log())
		began := false
		for i := mark; i < len(all); i++ {
			if all[i].Replication == "SyncSource" {
				began, total = true, max(total, all[i].OutOfSync)
			}
		}
		last := &all[len(all)-1]
		switch {
		case began && last.finished():
			return "", true
		case began:
			b.show(last, total)
		}
		return last.String(), false
	})
	b.end(total)
	return total
}
