package sumcrash

import (
	"bytes"
	"slices"
	"sync"

	"github.com/urbd/urbd/replication/compare"
)

// memory is the checksum.Memory of one Guard.
type memory struct {
	limit   int // In blocks.
	given   [][]byte
	scratch []byte
}

// spareBlocks saves most of the time of a life, in which each crash begins a new cache.
var spareBlocks = sync.Pool{New: func() any { return new([blockBytes]byte) }}

// spareScratch has room for the label, and twice for the blocks of a question.
var spareScratch = sync.Pool{New: func() any { return new([mostScratch]byte) }}

const mostScratch = (1 + 2*compare.QuestionBlocks) * blockBytes

var litter = bytes.Repeat([]byte{0xa5}, blockBytes)

func (m *memory) Take() []byte {
	if len(m.given) >= m.limit {
		return nil
	}
	mem := spareBlocks.Get().(*[blockBytes]byte)[:]
	copy(mem, litter)
	m.given = append(m.given, mem)
	return mem
}

func (m *memory) Give(mem []byte) {
	i := slices.IndexFunc(m.given, func(given []byte) bool { return &given[0] == &mem[0] })
	if i < 0 {
		failf("the Guard gives back memory that it does not have")
	}
	copy(mem, litter)
	m.given = slices.Delete(m.given, i, i+1)
}

func (m *memory) Surplus() int { return max(len(m.given)-m.limit, 0) }

func (m *memory) Scratch() []byte { return m.scratch }

// spoil overwrites all memory, which the Guard must not use any more.
func (m *memory) spoil() {
	for _, mem := range slices.Concat(m.given, slices.Collect(slices.Chunk(m.scratch, blockBytes))) {
		copy(mem, litter)
	}
}

func (m *memory) isStillSpoilt() bool {
	return !slices.ContainsFunc(m.given, func(mem []byte) bool { return !bytes.Equal(mem, litter) })
}

// free follows the end of the Guard.
func (m *memory) free() {
	for _, mem := range m.given {
		spareBlocks.Put((*[blockBytes]byte)(mem))
	}
	spareScratch.Put((*[mostScratch]byte)(m.scratch[:mostScratch]))
	m.given = nil
}
