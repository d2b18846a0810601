package checksum

import "bytes"

// This file counts the entries of a page. Scattered requests pay that for each page that enters or leaves the cache.

// entryCounts has the number of each kind of entry in a page, other than Unknown.
type entryCounts struct{ ofData, ofZeroes, lacking, discarded uint16 }

func entryCountsOf(page []byte) (t entryCounts) {
	page = page[:BlockBytes]
	if isUniform := bytes.Equal(page[SumBytes:], page[:BlockBytes-SumBytes]); isUniform {
		return t.with(At(page, 0), pageBlocks)
	}
	for n := 0; n <= BlockBytes-SumBytes; n += SumBytes {
		t = t.with(Sum(le.Uint32(page[n:n+SumBytes])), 1)
	}
	return t
}

func (t entryCounts) with(sum Sum, n uint16) entryCounts {
	switch sum {
	case Unknown:
	case lacking:
		t.lacking += n
	case discarded:
		t.discarded += n
	case ofZeroes:
		t.ofZeroes += n
	default:
		t.ofData += n
	}
	return t
}
