package checksum

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/replication/compare"
)

func blockOf(b byte) []byte { return bytes.Repeat([]byte{b}, BlockBytes) }

// doubtBesideTarget returns a disk whose given blocks have ones, and lack their sums.
func doubtBesideTarget(t *testing.T, blocks ...uint64) *plainDisk {
	d := newPlainDisk(testPlan(t))
	d.prospect = compare.Prospect{Counts: ^uint64(0), IsTarget: true}
	for _, n := range blocks {
		d.do(t, Write, n*BlockBytes, blockOf(1))
		d.do(t, Forget, n*BlockBytes, blockOf(0))
	}
	return d
}

// answer ends the last question as a peer that vouches for one block.
func (d *plainDisk) answer(data []byte) {
	if q := d.questions[len(d.questions)-1]; q.WantsData {
		d.g.Hear(q.ID, nil, data)
	} else {
		d.g.Hear(q.ID, Opinion{Vouched: 1}.Append(nil, data), nil)
	}
}

func TestAnAnswerCountsOnlyForItsOwnBlocks(t *testing.T) {
	d := doubtBesideTarget(t, 0, compare.QuestionBlocks)
	mem := make([]byte, (compare.QuestionBlocks+1)*BlockBytes)
	d.g.Start(&Request{ID: 2, Kind: Read, Bytes: uint32(len(mem)), Mem: mem})
	d.do(t, Write, 0, blockOf(3))
	d.answer(blockOf(2))
	if q := d.questions[len(d.questions)-1]; q.First != compare.QuestionBlocks || q.WantsData {
		t.Fatalf("block 0 was written during its question, and the next one is %+v", q)
	}
}

func TestAWriteDoesNotPassAPeersCopyAfterStop(t *testing.T) {
	d := doubtBesideTarget(t, 0)
	d.g.Start(&Request{ID: 2, Kind: Read, Bytes: BlockBytes, Mem: blockOf(0)})
	d.answer(blockOf(2))
	d.isSlow = true
	d.answer(blockOf(2))
	d.g.Stop(func() {})
	d.g.Start(&Request{ID: 3, Kind: Write, Bytes: BlockBytes, Mem: blockOf(3)})
	if len(d.queue) != 1 || !d.queue[0].IsReplacement() {
		t.Fatalf("the disk has %d operations, want only the peer's copy", len(d.queue))
	}
	for len(d.queue) > 0 {
		d.round()
	}
	if _, hasEnded := d.results[3]; !hasEnded || d.blocks[0][0] != 3 {
		t.Fatal("the write has not reached the disk")
	}
}
