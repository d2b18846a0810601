package engine

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
)

// Notebook is a mapped file that outlives an engine: every request is noted in
// it before the core sees it and cleared when it is completed. What stands
// there when an engine starts was in the hands of one that died. It also knows
// what applications saw of each volume. A request that
// two engines in a row died with is failed when it comes the third time, since
// it may be what killed them.
//
// Engines that were killed from outside are not counted: that says nothing of what
// they had in their hands. One that dies while it takes a request counts for that alone.
//
// It is used by the engine's thread alone. Nothing is synced: the page cache
// survives the process, and a crash of the machine ends the device too.
type Notebook struct {
	mem     []byte
	live    []note   // by place and tag: in our hands
	carried []note   // in the hands of an engine that died, and not seen again yet
	left    int      // how many are carried
	vols    []uint16 // by place
	depth   int
	shown   []shownNote
	taking  *note // of live: between begin and taken
}

// shownNote is what applications saw of a volume, in the file.
type shownNote struct {
	uuid    uint64
	set     uint32 // shownSet, or it says nothing
	vol     uint16
	strayed uint8
	_       uint8
}

// shownSet marks a record; what other versions left there is none.
const shownSet = 0x6e776f68

var _ [16]byte = [unsafe.Sizeof(shownNote{})]byte{}

// note is one request in the file.
type note struct {
	sector uint64
	bytes  uint32
	vol    uint16
	op     uint8 // replication.Op + 1; 0: a free note
	deaths uint8 // engines that died with it in their hands
}

var _ [16]byte = [unsafe.Sizeof(note{})]byte{}

// fatal is how many engines a request may kill.
const fatal = 2

// same tells whether two notes are of the same request.
func (x note) same(y note) bool {
	x.deaths, y.deaths = 0, 0
	return x == y
}

// OpenNotebook opens or makes the file at path, for volumes of depth tags each. crashed
// tells whether the last engine that had it died by itself.
func OpenNotebook(path string, volumes, depth int, crashed bool) (*Notebook, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("request notebook: %w", err)
	}
	slots := volumes * depth
	notes := volumes * int(unsafe.Sizeof(shownNote{}))
	size := notes + 2*slots*int(unsafe.Sizeof(note{}))
	if err := f.Truncate(int64(size)); err != nil {
		return nil, errors.Join(fmt.Errorf("request notebook: %w", err), f.Close())
	}
	mem, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("map request notebook %s: %w", path, err)
	}
	all := unsafe.Slice((*note)(unsafe.Pointer(&mem[notes])), 2*slots)
	n := &Notebook{mem: mem, live: all[:slots], carried: all[slots:], depth: depth,
		shown: unsafe.Slice((*shownNote)(unsafe.Pointer(&mem[0])), volumes)}
	for i := range n.carried {
		if n.carried[i].op != 0 {
			n.left++
		}
	}
	if crashed {
		n.blame()
	}
	n.leaves()
	return n, nil
}

// blame counts a death for what was in the last engine's hands.
func (n *Notebook) blame() {
	for i := range n.live {
		if n.live[i].op != 0 {
			n.live[i].deaths++
		}
	}
}

// carry keeps x until it comes again. When all places are taken the oldest
// engine's knowledge is not worth an error.
func (n *Notebook) carry(x note) {
	for i := range n.carried {
		if n.carried[i].op == 0 {
			n.carried[i] = x
			n.left++
			return
		}
	}
}

// place finds where the notes of a volume stand, or -1.
func (n *Notebook) place(vol uint16) int {
	for i, v := range n.vols {
		if v == vol {
			return i * n.depth
		}
	}
	if (len(n.vols)+1)*n.depth > len(n.live) {
		return -1
	}
	n.vols = append(n.vols, vol)
	return (len(n.vols) - 1) * n.depth
}

// begin notes a request at place and tells whether it may be tried.
func (n *Notebook) begin(place int, vol uint16, r *Request) bool {
	if place < 0 || int(r.Tag) >= n.depth {
		return true
	}
	x := note{sector: uint64(r.Sector), bytes: r.Bytes, vol: vol, op: uint8(r.Op) + 1}
	if n.left > 0 {
		x.deaths = n.recall(x)
	}
	n.live[place+int(r.Tag)] = x
	if x.deaths >= fatal {
		return false
	}
	n.taking = &n.live[place+int(r.Tag)]
	return true
}

// taken notes that the engine has survived taking the request that began last.
func (n *Notebook) taken() { n.taking = nil }

// dies acquits all other requests if the engine dies of taking one.
func (n *Notebook) dies() {
	if n.taking == nil {
		return
	}
	guilty := *n.taking
	*n.taking = note{}
	n.leaves()
	*n.taking = guilty
}

// recall tells how many engines died with x.
func (n *Notebook) recall(x note) uint8 {
	for i := range n.carried {
		if c := &n.carried[i]; c.same(x) {
			deaths := c.deaths
			*c = note{}
			n.left--
			return deaths
		}
	}
	return 0
}

// end clears the note of a tag.
func (n *Notebook) end(place int, tag uint16) {
	if place >= 0 && int(tag) < n.depth {
		n.live[place+int(tag)].op = 0
	}
}

// leaves notes that the engine ends as planned: what is still in its hands comes
// again, and did not kill it.
func (n *Notebook) leaves() {
	for i := range n.live {
		if x := n.live[i]; x.op != 0 && x.deaths > 0 {
			n.carry(x)
		}
	}
	clear(n.live)
}

// shows notes what applications see of a volume, the ith. What does not fit is
// not noted: the journal has to do.
func (n *Notebook) shows(i int, vol uint16, is replication.Shown) {
	if i >= len(n.shown) {
		return
	}
	x := &n.shown[i]
	if x.vol != vol {
		x.set = 0
	}
	x.vol, x.uuid, x.strayed = vol, is.UUID, 0
	if is.Strayed {
		x.strayed = 1
	}
	x.set = shownSet
}

// hides notes that applications see nothing of the volumes from the ith on.
func (n *Notebook) hides(i int) {
	for ; i < len(n.shown); i++ {
		n.shown[i].set = 0
	}
}

// Shown returns what applications saw of the volumes when the last engine died.
// It is for before an engine is started with this notebook.
func (n *Notebook) Shown() map[int]replication.Shown {
	m := map[int]replication.Shown{}
	for i := range n.shown {
		if x := &n.shown[i]; x.set == shownSet {
			m[int(x.vol)] = replication.Shown{UUID: x.uuid, Strayed: x.strayed != 0}
		}
	}
	return m
}

// Close unmaps the file; what stands in it stays. The engine must have ended.
func (n *Notebook) Close() error { return unix.Munmap(n.mem) }
