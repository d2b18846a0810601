package vm

import (
	"bytes"
	"fmt"
)

// archive builds an initramfs: a cpio file in the "newc" format of
// Documentation/driver-api/early-userspace/buffer-format.rst.
type archive struct {
	buf   bytes.Buffer
	inode int
}

const (
	modeDir  = 0o040755
	modeExec = 0o100755
)

func (a *archive) dir(name string)               { a.entry(name, modeDir, nil) }
func (a *archive) file(name string, data []byte) { a.entry(name, modeExec, data) }

func (a *archive) entry(name string, mode int, data []byte) {
	a.inode++
	links := 1
	fmt.Fprintf(&a.buf, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x",
		a.inode, mode, 0, 0, links, 0, len(data), 0, 0, 0, 0, len(name)+1, 0)
	a.buf.WriteString(name)
	a.buf.WriteByte(0)
	a.pad()
	a.buf.Write(data)
	a.pad()
}

func (a *archive) pad() {
	for a.buf.Len()%4 != 0 {
		a.buf.WriteByte(0)
	}
}

// bytes ends the archive and returns it.
func (a *archive) bytes() []byte {
	a.entry("TRAILER!!!", 0, nil)
	return a.buf.Bytes()
}
