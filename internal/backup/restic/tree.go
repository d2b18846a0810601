package restic

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/view"
)

// This file is the read-only FUSE file system from which restic reads a backup's volumes. It presents each volume as
// pieces, which are files of 4 to 32 MiB. An unchanged piece keeps its mtime (its version), so restic skips it without
// reading.

// A tree shows restic the pieces of a table as files:
//
//	volume0/size                       the volume's size in bytes, as a line of text
//	volume0/0000001024/0000001028      a piece, named by its offset in MiB
//
// A piece that is known to be zeroes has no file. One that turns out to be zeroes is read as an empty file. The tree keeps nothing
// for a file that is not open, because the number of a node says what the node is.
type tree struct {
	fuse.RawFileSystem
	table *table // Its versions do not change while the tree is mounted.
	// load returns the data of a piece in buffer, or nothing if they are zeroes.
	load func(p *pieces, index int64, buffer []byte) ([]byte, error)

	mu      sync.Mutex
	open    map[uint64]*openFile // The key is a handle.
	handles uint64
	spare   [][]byte
}

type openFile struct {
	once         sync.Once
	buffer, data []byte
	err          error
}

// A node is a file or a folder. Its number is the same in each backup, so that restic stores no tree again that has not changed.
type node struct {
	kind   nodeKind
	volume *pieces
	index  int64 // That of a piece, or of the first piece in a folder.
}

type nodeKind uint64

const (
	rootFolder nodeKind = iota
	volumeFolder
	pieceFolder
	pieceFile
	sizeFile
)

const volumeShift, kindShift = 40, 36

func (n node) number() uint64 {
	if n.kind == rootFolder {
		return fuse.FUSE_ROOT_ID
	}
	return uint64(n.volume.Number)<<volumeShift | uint64(n.kind)<<kindShift | uint64(n.index)
}

func (t *tree) node(number uint64) node {
	return node{nodeKind(number >> kindShift & 0xf), t.table.volume(int(number >> volumeShift)), int64(number & (1<<kindShift - 1))}
}

func (n node) name() string {
	switch n.kind {
	case volumeFolder:
		return n.volume.folderName()
	case sizeFile:
		return "size"
	}
	return n.volume.name(n.index)
}

func (n node) sizeText() []byte { return fmt.Appendln(nil, n.volume.Size) }

func (n node) attributes() fuse.Attr {
	a := fuse.Attr{Ino: n.number(), Mode: unix.S_IFDIR | 0o700, Nlink: 1}
	var version int64
	switch n.kind {
	case pieceFile:
		_, length := n.volume.byteRange(n.index)
		a.Mode, a.Size, version = unix.S_IFREG|0o600, uint64(length), n.volume.entries[n.index].version
	case sizeFile:
		a.Mode, a.Size, version = unix.S_IFREG|0o600, uint64(len(n.sizeText())), n.volume.Size
	}
	modified := time.Unix(0, version)
	a.SetTimes(&modified, &modified, &modified)
	return a
}

// child returns the child of a folder at a position. A position before the end may have none.
func (t *tree) child(parent node, position int64) (_ node, exists, isEnd bool) {
	p := parent.volume
	switch {
	case parent.kind == rootFolder && position < int64(len(t.table.Volumes)):
		return node{volumeFolder, t.table.Volumes[position], 0}, true, false
	case parent.kind == volumeFolder && position == 0:
		return node{sizeFile, p, 0}, true, false
	case parent.kind == volumeFolder && (position-1)*piecesInFolder < p.count():
		return node{pieceFolder, p, (position - 1) * piecesInFolder}, true, false
	case parent.kind == pieceFolder && position < piecesInFolder && parent.index+position < p.count():
		return node{pieceFile, p, parent.index + position}, !p.entries[parent.index+position].isZero(), false
	}
	return node{}, false, true
}

// positionOf returns the only position at which a folder can have a name, or a negative number.
func (t *tree) positionOf(parent node, name string) int64 {
	if parent.kind == rootFolder {
		return int64(slices.IndexFunc(t.table.Volumes, func(p *pieces) bool { return p.folderName() == name }))
	}
	offset, err := strconv.ParseUint(name, 10, 36)
	switch index := int64(offset) * mib / parent.volume.PieceSize; {
	case err != nil:
		return 0
	case parent.kind == volumeFolder:
		return 1 + index/piecesInFolder
	default:
		return index - parent.index
	}
}

// cacheTimeout is how long the kernel may cache entries and attributes, which never change.
const cacheTimeout = 365 * 24 * time.Hour

func (t *tree) Lookup(_ <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	parent := t.node(in.NodeId)
	position := t.positionOf(parent, name)
	if position < 0 {
		return fuse.ENOENT
	}
	n, exists, _ := t.child(parent, position)
	if !exists || n.name() != name {
		return fuse.ENOENT
	}
	out.NodeId, out.Attr = n.number(), n.attributes()
	out.SetEntryTimeout(cacheTimeout)
	out.SetAttrTimeout(cacheTimeout)
	return fuse.OK
}

func (t *tree) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = t.node(in.NodeId).attributes()
	out.SetTimeout(cacheTimeout)
	return fuse.OK
}

func (t *tree) OpenDir(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }

func (t *tree) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	for position := int64(in.Offset); ; position++ {
		n, exists, isEnd := t.child(t.node(in.NodeId), position)
		if isEnd || exists && !out.AddDirEntry(fuse.DirEntry{Mode: n.attributes().Mode, Name: n.name(), Ino: n.number(), Off: uint64(position + 1)}) {
			return fuse.OK
		}
	}
}

func (t *tree) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handles++
	t.open[t.handles] = &openFile{}
	out.Fh, out.OpenFlags = t.handles, fuse.FOPEN_DIRECT_IO // So the page cache gets nothing, and a file may end early.
	return fuse.OK
}

func (t *tree) Read(_ <-chan struct{}, in *fuse.ReadIn, into []byte) (fuse.ReadResult, fuse.Status) {
	t.mu.Lock()
	f, n := t.open[in.Fh], t.node(in.NodeId)
	t.mu.Unlock()
	f.once.Do(func() {
		if n.kind == sizeFile {
			f.data = n.sizeText()
			return
		}
		f.buffer = t.takeBuffer(n.volume.PieceSize)
		f.data, f.err = t.load(n.volume, n.index, f.buffer)
	})
	if f.err != nil {
		return nil, fuse.EIO
	}
	rest := f.data[min(in.Offset, uint64(len(f.data))):]
	return fuse.ReadResultData(rest[:min(len(rest), int(in.Size))]), fuse.OK
}

func (t *tree) takeBuffer(size int64) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.spare) > 0 {
		buffer := t.spare[0]
		t.spare = t.spare[1:]
		if int64(len(buffer)) >= size {
			return buffer
		}
	}
	return view.Buffer(int(size))
}

func (t *tree) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if buffer := t.open[in.Fh].buffer; buffer != nil {
		t.spare = append(t.spare, buffer)
	}
	delete(t.open, in.Fh)
}

// serve calls use with the tree's root. That is mounted in no namespace, so nobody else can see it, and it is gone when its
// descriptors are closed, also after a kill.
func (t *tree) serve(use func(root *os.File) error) error {
	t.RawFileSystem, t.open = fuse.NewDefaultRawFileSystem(), map[uint64]*openFile{}
	device, root, err := mountDetached()
	if err != nil {
		return fmt.Errorf("FUSE, through which restic reads the volumes, does not work: %w. 'urbdadm doctor' says more", err)
	}
	server, err := fuse.NewServer(t, fmt.Sprint("/dev/fd/", device), // It takes the descriptor over.
		&fuse.MountOptions{DisableReadDirPlus: true, DisableXAttrs: true, DisableSplice: true, MaxWrite: mib, Logger: log.New(io.Discard, "", 0)})
	if err != nil {
		return errors.Join(err, root.Close())
	}
	go server.Serve()
	return errors.Join(use(root), root.Close())
}

func mountDetached() (device int, root *os.File, err error) {
	if device, err = unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		return 0, nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	defer func() {
		if err != nil {
			unix.Close(device)
		}
	}()
	setup, err := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return device, nil, err
	}
	defer unix.Close(setup)
	for name, value := range map[string]any{"fd": device, "rootmode": "40000", "user_id": os.Geteuid(), "group_id": os.Getegid()} {
		err = errors.Join(err, unix.FsconfigSetString(setup, name, fmt.Sprint(value)))
	}
	if err = errors.Join(err, unix.FsconfigCreate(setup)); err != nil {
		return device, nil, err
	}
	mount, err := unix.Fsmount(setup, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return device, nil, err
	}
	return device, os.NewFile(uintptr(mount), "tree"), nil
}
