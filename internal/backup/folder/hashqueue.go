package folder

import (
	"github.com/urbd/urbd/internal/backup/block"
)

// A hashQueue collects pieces as they are read, so that they can be hashed as one batch on several CPUs.
type hashQueue struct {
	block.Batch
	room   []byte // The batch's data are the start of it. It has block.PerBatch blocks.
	pieces []piece
	stored []block.Hash
}

func (p *hashQueue) hasRoomFor(next piece) bool {
	return len(p.stored)+int(next.Count) <= block.PerBatch
}

// add returns where the caller has to put the data of a piece, and its stored hashes.
func (p *hashQueue) add(next piece) (data []byte, stored []block.Hash) {
	at := len(p.stored)
	p.pieces, p.stored = append(p.pieces, next), append(p.stored, make([]block.Hash, next.Count)...)
	p.Runs, p.Data = block.Append(p.Runs, next.Run), p.room[:len(p.stored)*block.Size]
	return p.Data[at*block.Size:], p.stored[at:]
}

// check hashes the batch, and calls mismatch for each block that does not match its stored hash, until mismatch returns
// an error.
func (p *hashQueue) check(mismatch func(in *piece, number int64) error) error {
	p.Hash()
	at := 0
	for i := range p.pieces {
		in := &p.pieces[i]
		for number := in.First; number < in.End(); number, at = number+1, at+1 {
			if p.Hashes[at] == p.stored[at] {
				continue
			}
			if err := mismatch(in, number); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *hashQueue) empty() {
	p.Runs, p.Data, p.pieces, p.stored = p.Runs[:0], nil, p.pieces[:0], p.stored[:0]
}
