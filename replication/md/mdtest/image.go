package mdtest

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
)

const pageSize = 4096

// Image is a sparse disk in memory. It implements io.ReaderAt and io.WriterAt.
type Image struct {
	Size  int64
	pages map[int64]*[pageSize]byte
}

// NewImage returns a disk of size bytes that is filled with zeroes.
func NewImage(size int64) *Image {
	return &Image{size, map[int64]*[pageSize]byte{}}
}

var zeroPage [pageSize]byte

// ReadAt implements io.ReaderAt.
func (m *Image) ReadAt(p []byte, off int64) (n int, err error) {
	if off+int64(len(p)) > m.Size {
		return 0, io.ErrUnexpectedEOF
	}
	for n < len(p) {
		page := m.pages[off/pageSize]
		if page == nil {
			page = &zeroPage
		}
		c := copy(p[n:], page[off%pageSize:])
		n, off = n+c, off+int64(c)
	}
	return n, nil
}

// WriteAt implements io.WriterAt.
func (m *Image) WriteAt(p []byte, off int64) (n int, err error) {
	if off+int64(len(p)) > m.Size {
		return 0, io.ErrShortWrite
	}
	for n < len(p) {
		page := m.pages[off/pageSize]
		if page == nil {
			page = new([pageSize]byte)
			m.pages[off/pageSize] = page
		}
		c := copy(page[off%pageSize:], p[n:])
		n, off = n+c, off+int64(c)
	}
	return n, nil
}

// Sync does nothing, because an Image exists only in memory.
func (m *Image) Sync() error { return nil }

// At returns a copy of n bytes at off.
func (m *Image) At(off int64, n int) []byte {
	p := make([]byte, n)
	if _, err := m.ReadAt(p, off); err != nil {
		panic(err)
	}
	return p
}

// Equal reports whether both images read the same. It looks only at the pages that one of them has stored.
func (m *Image) Equal(o *Image) bool { return m.Size == o.Size && m.isIn(o) && o.isIn(m) }

func (m *Image) isIn(o *Image) bool {
	for n, page := range m.pages {
		if *page != *cmp.Or(o.pages[n], &zeroPage) {
			return false
		}
	}
	return true
}

// Hash returns the SHA-256 of the whole image in hex.
func (m *Image) Hash() string {
	h := sha256.New()
	for off := int64(0); off < m.Size; off += pageSize {
		page := m.pages[off/pageSize]
		if page == nil {
			page = &zeroPage
		}
		h.Write(page[:min(pageSize, m.Size-off)])
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}
