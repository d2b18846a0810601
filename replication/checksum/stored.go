package checksum

// This file reads sums without a Guard, for a program that only reads a disk.

// PageBytes is how much data one page of sums covers.
const PageBytes = pageBlocks * BlockBytes

// StoredPage returns the sums of the PageBytes that have the byte off, as At reads them. It returns nil if the disk vouches for
// none of them, as in a region that is open. read fills a block from the disk, and reports whether it could.
func (p *Plan) StoredPage(off uint64, read func(block []byte, at uint64) bool) []byte {
	region, page := off/RegionBytes, int(off/PageBytes%regionPages)
	block := make([]byte, BlockBytes)
	var x index
	if off >= p.Start || !read(block, p.indexAt(region)) || !x.decode(p, region, block) || x.known[page] == 0 {
		return nil
	}
	if !read(block, p.pageAt(region, page)) || hashOfPage(block) != x.hashes[page] {
		return nil
	}
	return block
}
