package grains

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

func TestSetIsLikeASliceOfBooleans(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.Int64Range(1, 3000).Draw(t, "sectors") * 512
		s, model := New(size), make([]bool, size/4096+1)
		for range rapid.IntRange(0, 6).Draw(t, "writes") {
			offset, length := rapid.Int64Range(0, size+9000).Draw(t, "offset"), rapid.Int64Range(0, 600000).Draw(t, "length")
			one := New(size)
			one.Add(offset, length)
			s.AddAll(one)
			for at := offset; at < min(offset+length, size); at++ {
				model[at/4096] = true
			}
		}
		var stored bytes.Buffer
		if err := s.Clone().Write(&stored); err != nil {
			t.Fatal(err)
		}
		s, err := Read(&stored, size)
		if err != nil {
			t.Fatal(err)
		}
		from := rapid.Int64Range(0, size/512).Draw(t, "from") * 512
		to := rapid.Int64Range(from/512, size/512).Draw(t, "to") * 512
		listed := map[int64]bool{}
		for start, end := range s.Within(from, to) {
			for at := start; at < end; at += 512 {
				listed[at] = true
			}
		}
		for at := int64(0); at < size; at += 512 {
			if want := model[at/4096]; s.Has(at) != want || listed[at] != (want && at >= from && at < to) {
				t.Fatalf("offset %d: has %v, listed %v, want %v", at, s.Has(at), listed[at], want)
			}
		}
	})
}

func TestGrainGrowsWithTheVolume(t *testing.T) {
	for size, grain := range map[int64]int64{256 << 30: 4 << 10, 1 << 40: 16 << 10, 20 << 40: 512 << 10, 64 << 40: 1 << 20} {
		if s := New(size); s.Grain() != grain || 8*len(s.words) > 8<<20+8 {
			t.Errorf("%d GiB: a grain of %d and %d words", size>>30, s.Grain(), len(s.words))
		}
	}
}
