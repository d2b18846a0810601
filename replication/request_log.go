package replication

// This file has the transfer log, a doubly linked list of the requests in flight. The links are indices into the pool
// of requests, and -1 ends the list. Each connection also remembers, in its field oldest, the first write in the log
// that its peer has yet to report stable by a barrier ack.

// transferLog has all requests that went to the disk or to a peer, in the order of their admission, until
// the disk and all peers have finished with them. Mirrors drbd_resource.transfer_log.
type transferLog struct {
	pool       *requestPool
	head, tail int32
	n          int
}

func (t *transferLog) init(p *requestPool) { t.pool, t.head, t.tail = p, -1, -1 }

func (t *transferLog) at(i int32) *Request { return t.pool.reqs[i] }

func (t *transferLog) push(r *Request) {
	if r.inTL {
		return
	}
	r.inTL, r.prev, r.next = true, t.tail, -1
	if t.tail >= 0 {
		t.at(t.tail).next = int32(r.idx)
	} else {
		t.head = int32(r.idx)
	}
	t.tail = int32(r.idx)
	t.n++
	r.dev.inLog++
}

func (t *transferLog) remove(r *Request) {
	if r.dagtag != 0 {
		r.dev.c.noteWhoHasWrite(r)
	}
	if r.prev >= 0 {
		t.at(r.prev).next = r.next
	} else {
		t.head = r.next
	}
	if r.next >= 0 {
		t.at(r.next).prev = r.prev
	} else {
		t.tail = r.prev
	}
	r.inTL, r.prev, r.next = false, -1, -1
	t.n--
	r.dev.inLog--
}

// walk calls f for each request, oldest first, until f returns false. f may free the request that it is
// given, but no other.
func (t *transferLog) walk(f func(*Request) (more bool)) {
	for i := t.head; i >= 0; {
		r := t.at(i)
		i = r.next
		if !f(r) {
			return
		}
	}
}

// addWrite notes that the peer owes a barrier ack for r.
func (o *oldest) addWrite(r *Request) {
	if !o.some {
		*o = oldest{true, int32(r.idx)}
	}
}

// removeWrite notes that the peer no longer owes a barrier ack for r.
func (o *oldest) removeWrite(r *Request) {
	if o.idx == int32(r.idx) {
		o.idx = -1
	}
}

// from returns the index at which to start looking for writes whose barrier ack the peer owes, or -1 if
// there are none.
func (t *transferLog) from(o oldest) int32 {
	switch {
	case !o.some:
		return -1
	case o.idx >= 0 && t.at(o.idx).inTL:
		return o.idx
	}
	return t.head
}

// unstable reports whether the peer still owes a barrier ack for any write.
func (t *transferLog) unstable(n *Connection) bool {
	for i := t.from(n.oldest); i >= 0; i = t.at(i).next {
		if t.at(i).net[n.idx].inFlight() {
			return true
		}
	}
	return false
}
