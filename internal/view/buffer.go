package view

import "unsafe"

// alignment suits direct I/O on every disk.
const alignment = 4096

// Buffer returns memory into which a Volume can read without a copy.
func Buffer(size int) []byte {
	b := make([]byte, size+alignment)
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) & (alignment - 1)
	return b[skip : skip+size : skip+size]
}

func isAligned(b []byte) bool {
	return len(b)%alignment == 0 && uintptr(unsafe.Pointer(unsafe.SliceData(b)))%alignment == 0
}
