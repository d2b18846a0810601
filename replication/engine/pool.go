package engine

import (
	"errors"
	"fmt"
	"math/bits"
	"sync"
	"unsafe"

	"github.com/urbd/urbd/ublk/uring"
)

// This file manages the memory for the payloads of packets.

const (
	pageSize   = 4096
	maxPayload = 1 << 20 // DRBD_MAX_BIO_SIZE
	maxOrder   = 8       // 1 MiB
	blockPages = 1 << maxOrder
)

// zeroPages returns memory that is only ever read. The system backs all of it with its one page of zeroes.
var zeroPages = sync.OnceValues(func() ([]byte, error) {
	m, err := uring.NewMem(128<<20, uring.MemOptions{})
	if err != nil {
		return nil, err
	}
	return m.Bytes(), nil
})

// pool is a buddy allocator for payload memory. Its buffers have sizes from 4 KiB to 1 MiB in powers of two,
// and are cut from blocks of 1 MiB. They are page aligned and off the Go heap, and get physical memory when
// they are first used. A buffer's number is that of its first page plus one.
type pool struct {
	arena     *uring.Mem
	pages     []page
	heads     [maxOrder + 1]uint32 // The number of the first free buffer of each order, or 0.
	freePages uint32
	general   uint32 // Pages below this one are shared, and the others are the reserves.
	reserves  []uint32

	// unmerged is the number of the buffer that was given back last, while no shared buffer is in use, or 0.
	// It counts as free, but is in no free list. So writes that come one at a time do not split and merge a block.
	unmerged uint32
}

// page describes a buffer. Only the entry of the buffer's first page is used.
type page struct {
	order      uint8
	state      pageState
	next, prev uint32 // The numbers of the neighbours in the free list, or 0.
}

type pageState uint8

const (
	inside   pageState = iota // Not the first page of a buffer.
	freeHead                  // The first page of a free buffer.
	usedHead                  // The first page of a buffer that is in use.
	hungHead                  // Like usedHead, but I/O that was given up also refers to the buffer.
	hungFree                  // The buffer was given back, but I/O that was given up still refers to it.
	spare                     // The first page of a reserve that is not in use, or of the unmerged buffer.
)

// newPool makes a pool of n pages, rounded up to whole MiB, plus the given number of reserves of 1 MiB each.
func newPool(n uint32, reserves int, lock bool) (*pool, error) {
	blocks := (n + blockPages - 1) / blockPages
	total := (blocks + uint32(reserves)) * blockPages
	arena, err := uring.NewMem(int(total)*pageSize, uring.MemOptions{LockOnFault: lock, DontFork: true})
	if err != nil {
		return nil, fmt.Errorf("payload buffers: %w", err)
	}
	p := &pool{arena: arena, pages: make([]page, total), general: blocks * blockPages}
	for i := uint32(0); i < p.general; i += blockPages {
		p.insert(i, maxOrder)
	}
	for i := p.general; i < total; i += blockPages {
		p.pages[i] = page{order: maxOrder, state: spare}
		p.reserves = append(p.reserves, i+1)
	}
	return p, nil
}

func (p *pool) close() error {
	if p.arena == nil {
		return errors.New("engine: payload buffers closed twice")
	}
	return p.arena.Close()
}

// orderOf returns the order of a buffer of n bytes.
func orderOf(n uint32) uint8 {
	if n == 0 || n > maxPayload {
		panic(fmt.Sprintf("engine: payload buffer of %d bytes", n))
	}
	return uint8(bits.Len32((n - 1) >> 12))
}

// get takes a buffer of n bytes.
func (p *pool) get(n uint32) (id uint32, mem []byte, ok bool) {
	order := orderOf(n)
	if last := p.unmerged; last != 0 {
		pg := &p.pages[last-1]
		p.unmerged = 0
		p.freePages -= 1 << pg.order
		if pg.order == order {
			pg.state = usedHead
			return last, p.mem(last)[:n], true
		}
		p.merge(last-1, pg.order)
	}
	from := order
	for p.heads[from] == 0 {
		from++
		if from > maxOrder {
			return 0, nil, false
		}
	}
	i := p.heads[from] - 1
	p.remove(i)
	for from > order {
		from--
		p.insert(i+1<<from, from)
	}
	p.pages[i] = page{order: order, state: usedHead}
	return i + 1, p.mem(i + 1)[:n], true
}

// put gives a buffer back.
func (p *pool) put(id uint32) {
	i := id - 1
	if id == 0 || int(i) >= len(p.pages) || p.pages[i].state != usedHead {
		if id != 0 && int(i) < len(p.pages) && p.pages[i].state == hungHead {
			p.pages[i].state = hungFree
			return
		}
		panic(fmt.Sprintf("engine: payload buffer %d is given back, but nobody has it", id))
	}
	order := p.pages[i].order
	switch {
	case i >= p.general:
		p.pages[i].state = spare
	case p.freePages+1<<order == p.general:
		p.pages[i].state = spare
		p.unmerged, p.freePages = id, p.general
	default:
		p.merge(i, order)
	}
}

// merge frees the buffer that begins at page i, and merges it with its buddy as long as that is free too.
func (p *pool) merge(i uint32, order uint8) {
	p.pages[i].state = inside
	for order < maxOrder {
		buddy := i ^ 1<<order
		if b := &p.pages[buddy]; b.state != freeHead || b.order != order {
			break
		}
		p.remove(buddy)
		i &= buddy
		order++
	}
	p.insert(i, order)
}

// mem returns the whole memory of a buffer that is in use.
func (p *pool) mem(id uint32) []byte {
	pg := &p.pages[id-1]
	if pg.state != usedHead && pg.state != hungHead {
		panic(fmt.Sprintf("engine: payload buffer %d is used, but nobody has it", id))
	}
	at := int(id-1) * pageSize
	return p.arena.Bytes()[at : at+pageSize<<pg.order]
}

// hang keeps the buffer that begins at mem from being used again until unhang is called. It returns the
// buffer's number, or 0 if mem does not belong to this pool.
func (p *pool) hang(mem []byte) uint32 {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(mem))) - uintptr(p.arena.Addr())
	if at >= uintptr(len(p.pages)*pageSize) {
		return 0
	}
	i := uint32(at / pageSize)
	p.pages[i].state = hungHead
	return i + 1
}

// unhang is called when the hanging I/O on a buffer has ended. It frees the buffer if its owner has given it
// back meanwhile.
func (p *pool) unhang(id uint32) {
	pg := &p.pages[id-1]
	free := pg.state == hungFree
	pg.state = usedHead
	if free {
		p.put(id)
	}
}

// reserve assigns a reserve to a connection until unreserve is called. It returns 0 if there are more
// connections than reserves.
func (p *pool) reserve() uint32 {
	if len(p.reserves) == 0 {
		return 0
	}
	id := p.reserves[len(p.reserves)-1]
	p.reserves = p.reserves[:len(p.reserves)-1]
	return id
}

// unreserve takes a reserve back from its connection.
func (p *pool) unreserve(id uint32) {
	if id != 0 {
		p.reserves = append(p.reserves, id)
	}
}

// takeReserve takes the buffer of a reserve, unless that is in use.
func (p *pool) takeReserve(id uint32) (uint32, []byte, bool) {
	if id == 0 || p.pages[id-1].state != spare {
		return 0, nil, false
	}
	p.pages[id-1].state = usedHead
	return id, p.mem(id), true
}

func (p *pool) insert(i uint32, order uint8) {
	head := p.heads[order]
	p.pages[i] = page{order: order, state: freeHead, next: head}
	if head != 0 {
		p.pages[head-1].prev = i + 1
	}
	p.heads[order] = i + 1
	p.freePages += 1 << order
}

func (p *pool) remove(i uint32) {
	pg := &p.pages[i]
	if pg.prev != 0 {
		p.pages[pg.prev-1].next = pg.next
	} else {
		p.heads[pg.order] = pg.next
	}
	if pg.next != 0 {
		p.pages[pg.next-1].prev = pg.prev
	}
	p.freePages -= 1 << pg.order
	*pg = page{}
}
