package checksum

// This file reads sums without a Guard, for a program that only reads a disk.

// StoredPage returns the sure sums of the PageBytes that have the byte off, as At reads them. It returns nil if the disk has
// none of them, as in a region that is open. read fills a block from the disk, and reports whether it could.
func (p *Plan) StoredPage(off uint64, read func(block []byte, at uint64) bool) []byte {
	region, page := off/RegionBytes, int(off/PageBytes%regionPages)
	block, indexAt := make([]byte, BlockBytes), p.at(placeOf(region, isIndex))
	if off >= p.Start || p.IsOpen(off) || !read(block, indexAt) || !isWholeIndex(block, indexAt) || epochOf(block) != p.Epoch {
		return nil
	}
	var x index
	x.decode(block, p.pagesOf(region))
	switch sum, isUniform := uniformSum(x.hashes[page]); {
	case x.isHinted(page) || isUniform && sum.isMark():
		return nil
	case isUniform:
		fill(block, sum)
	case !read(block, p.at(placeOf(region, page))) || hashOfPage(block) != x.hashes[page]:
		return nil
	}
	for n := range pageBlocks {
		put(block, n, At(block, n).unlessMark())
	}
	return block
}
