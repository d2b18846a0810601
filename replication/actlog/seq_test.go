package actlog

import "testing"

func TestReadTally(t *testing.T) {
	initialised := func(t Tally) []byte {
		block := make([]byte, BlockSize)
		t.EncodeInitialised(block)
		return block
	}
	transaction := func(t Tally) []byte {
		block, l := make([]byte, BlockSize), New(MinSlots, DefaultRing)
		l.SetTally(t)
		l.Prepare(block)
		return block
	}
	tornBlock := transaction(Tally{7, 99})
	tornBlock[BlockSize-1]++
	for _, c := range []struct {
		name   string
		blocks [][]byte
		want   Tally
	}{
		{"a ring that DRBD wrote", [][]byte{transaction(Tally{}), initialised(Tally{})}, Tally{}},
		{"the first transactions with a sequence number", [][]byte{transaction(Tally{7, 2}), transaction(Tally{7, 1}), initialised(Tally{})}, Tally{7, 2}},
		{"a ring that is half made anew", [][]byte{transaction(Tally{7, 4}), initialised(Tally{7, 5})}, Tally{7, 5}},
		{"DRBD has written since", [][]byte{transaction(Tally{}), initialised(Tally{7, 5})}, Tally{7, 5}},
		{"a torn transaction", [][]byte{transaction(Tally{7, 4}), tornBlock}, Tally{7, 4}},
		{"blocks of two disks", [][]byte{transaction(Tally{7, 4}), initialised(Tally{9, 5})}, Tally{}},
	} {
		var area []byte
		for _, block := range c.blocks {
			area = append(area, block...)
		}
		if got := ReadTally(area); got != c.want {
			t.Errorf("%s: the sequence number is %v, want %v", c.name, got, c.want)
		}
	}
}
