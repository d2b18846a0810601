package actlog

import "testing"

func TestReadSeq(t *testing.T) {
	initialised := func(t Seq) []byte {
		block := make([]byte, BlockSize)
		t.EncodeInitialised(block)
		return block
	}
	transaction := func(t Seq) []byte {
		block, l := make([]byte, BlockSize), New(MinSlots, DefaultRing)
		l.SetSeq(t)
		l.Prepare(block)
		return block
	}
	tornBlock := transaction(Seq{7, 99})
	tornBlock[BlockSize-1]++
	for _, c := range []struct {
		name   string
		blocks [][]byte
		want   Seq
	}{
		{"a ring that DRBD wrote", [][]byte{transaction(Seq{}), initialised(Seq{})}, Seq{}},
		{"the first transactions with a sequence number", [][]byte{transaction(Seq{7, 2}), transaction(Seq{7, 1}), initialised(Seq{})}, Seq{7, 2}},
		{"a ring that is half made anew", [][]byte{transaction(Seq{7, 4}), initialised(Seq{7, 5})}, Seq{7, 5}},
		{"DRBD has written since", [][]byte{transaction(Seq{}), initialised(Seq{7, 5})}, Seq{7, 5}},
		{"a torn transaction", [][]byte{transaction(Seq{7, 4}), tornBlock}, Seq{7, 4}},
		{"blocks of two disks", [][]byte{transaction(Seq{7, 4}), initialised(Seq{9, 5})}, Seq{}},
	} {
		var area []byte
		for _, block := range c.blocks {
			area = append(area, block...)
		}
		if got := ReadSeq(area); got != c.want {
			t.Errorf("%s: the sequence number is %v, want %v", c.name, got, c.want)
		}
	}
}
