package sim

// This file has the two kinds of queue through which every event and packet passes. They allocate nothing
// once they have grown, because a long run spends much of its time here.

// event is something that happens at a time. seq orders the events of one time.
type event struct {
	at  int64
	seq uint64
	f   func()
}

func (e *event) before(o *event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// events is a binary heap with the next event at index 0.
type events []event

func (q *events) push(e event) {
	*q = append(*q, e)
	heap, i := *q, len(*q)-1
	for ; i > 0 && e.before(&heap[(i-1)/2]); i = (i - 1) / 2 {
		heap[i] = heap[(i-1)/2]
	}
	heap[i] = e
}

func (q *events) pop() event {
	heap, n := *q, len(*q)-1
	next, last := heap[0], heap[n]
	i := 0
	for child := 1; child < n; child = 2*i + 1 {
		if child+1 < n && heap[child+1].before(&heap[child]) {
			child++
		}
		if !heap[child].before(&last) {
			break
		}
		heap[i], i = heap[child], child
	}
	heap[i] = last
	heap[n] = event{}
	*q = heap[:n]
	return next
}

// messages is a queue that is first in, first out.
type messages struct {
	all  []message
	gone int // This many messages at the start of the slice have already been popped.
}

func (q *messages) len() int { return len(q.all) - q.gone }

func (q *messages) first() *message { return &q.all[q.gone] }

func (q *messages) push(m *message) {
	if len(q.all) == cap(q.all) && q.gone > q.len() {
		q.all, q.gone = q.all[:copy(q.all, q.all[q.gone:])], 0
	}
	q.all = append(q.all, *m)
}

func (q *messages) pop() message {
	m := *q.first()
	q.gone++
	if q.len() == 0 {
		q.clear()
	}
	return m
}

func (q *messages) clear() { q.all, q.gone = q.all[:0], 0 }
