package advicestorm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
)

// The writes are numbered from 1, and go round a ring of blocks. A block has the number of its write again and again.
const (
	blockSize = 4096
	blocks    = 1024
)

func blockOf(number int) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, uint64(number)), blockSize/8)
}

// A term is one connection to the service on a machine.
type term struct {
	node string
	rank int // Terms are ranked by their first answered write, from 1 on.
}

// A mark is what the volume has to have from some instant on.
type mark struct {
	issued, answered int
	last             [blocks]int // The last answered write of each block.
}

// A ledger checks all reads and writes of the service. It is safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	now     mark
	holders []string // The node of each ranked term.
	wrong   error
}

// A write is one that has been issued.
type write struct {
	number int
	by     *term
	ranked int // So many terms had a rank when the write was issued.
}

func (l *ledger) issue(by *term) write {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now.issued++
	return write{l.now.issued, by, len(l.holders)}
}

func (l *ledger) answer(w write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.by.rank == 0 {
		l.holders = append(l.holders, w.by.node)
		w.by.rank = len(l.holders)
	}
	if w.by.rank < w.ranked {
		l.wrong = errors.Join(l.wrong, fmt.Errorf("two writers: %s has answered write %d, which was issued after %s had written", w.by.node, w.number, l.holders[w.ranked-1]))
	}
	l.now.answered++
	l.now.last[w.number%blocks] = max(l.now.last[w.number%blocks], w.number)
}

func (l *ledger) mark() mark {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now
}

// judge notes what is wrong with an image of the ring that was read after a mark.
func (l *ledger) judge(what string, image []byte, since mark) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, least := range since.last {
		block := image[i*blockSize:][:blockSize]
		number := int(binary.LittleEndian.Uint64(block))
		wasIssued := number == 0 || number%blocks == i && number <= l.now.issued
		if number < least || !wasIssued || !bytes.Equal(block, blockOf(number)) {
			l.wrong = errors.Join(l.wrong, fmt.Errorf("lost data: block %d of %s begins as write %d, and write %d was answered", i, what, number, least))
			return
		}
	}
}

// verdict returns all that was found wrong.
func (l *ledger) verdict() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wrong
}

// terms returns how often the service has begun to write.
func (l *ledger) terms() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.holders)
}

// path returns the nodes on which the service has written, in their order.
func (l *ledger) path() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Compact(slices.Clone(l.holders))
}

//urbd:short
func TestLedger(t *testing.T) {
	for name, c := range map[string]struct {
		story   func(l *ledger, old, next *term, image []byte)
		isWrong bool
	}{
		"a write is kept": {func(l *ledger, _, _ *term, image []byte) {
			copy(image[blockSize:], blockOf(1))
			l.judge("it", image, l.mark())
		}, false},
		"a write is lost": {func(l *ledger, _, _ *term, image []byte) { l.judge("it", image, l.mark()) }, true},
		"a write is torn": {func(l *ledger, _, _ *term, image []byte) {
			copy(image[blockSize:], blockOf(1)[:512])
			l.judge("it", image, l.mark())
		}, true},
		"an answer is late": {func(l *ledger, old, next *term, _ []byte) {
			late := l.issue(old)
			l.answer(l.issue(next))
			l.answer(late)
		}, false},
		"the old service goes on": {func(l *ledger, old, next *term, _ []byte) {
			l.answer(l.issue(next))
			l.answer(l.issue(old))
		}, true},
	} {
		l, old := &ledger{}, &term{node: "alpha"}
		l.answer(l.issue(old))
		c.story(l, old, &term{node: "beta"}, make([]byte, blocks*blockSize))
		if (l.verdict() != nil) != c.isWrong {
			t.Errorf("%s: the verdict is %v", name, l.verdict())
		}
	}
}
