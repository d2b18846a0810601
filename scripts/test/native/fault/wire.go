package fault

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Wire is a switch in this process: it connects the network devices of nodes.
type Wire struct {
	mu    sync.Mutex
	ports []*Port
}

// Port is where a node's device is plugged in.
type Port struct {
	wire *Wire
	tap  *os.File
	due  chan duePacket // What the node has sent over a line with InOrder.

	mu       sync.Mutex
	from, to direction
	lost     *loss                // nil: none
	links    map[*Port]*direction // the ways to single other ports, see SetLink
	inspect  func([]byte)         // It is called with each packet, and may be nil.
}

// Line describes what happens to packets in one direction; the zero value is a good line.
type Line struct {
	Loss, Duplicate float64       // percent
	Delay           time.Duration // of every packet
	Jitter          time.Duration // more delay, at most: packets overtake each other
	MBit            int           // per second, 0 for unlimited
	MTU             int           // larger packets are lost without a word, 0 for no limit
	Twin            bool          // IPv6 has as many of its own, as over a second cable
	InOrder         bool          // what a node sends is on time, in order, never dropped from a queue, and goes by no other line
}

// direction is a line as it is used.
type direction struct {
	Line
	rand *rand.Rand
	free [2]time.Time // when the next packet can leave, on each cable
}

// longestQueue is how long packets wait for a slow line before they are dropped.
const longestQueue = 200 * time.Millisecond

// Plug makes a network device in the network namespace of the calling thread, and
// connects it. seed is for its chances.
func (w *Wire) Plug(name string, seed uint64) (*Port, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun for a line that can fail: %w", err)
	}
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("make the network device %s: %w", name, err)
	}
	p := &Port{wire: w, tap: os.NewFile(uintptr(fd), "/dev/net/tun"), due: make(chan duePacket, mostUnderWay)}
	p.from.rand, p.to.rand = rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
	w.mu.Lock()
	w.ports = append(w.ports, p)
	w.mu.Unlock()
	go p.forward()
	go p.deliverInOrder()
	return p, nil
}

// Set says how the line is from the node, and to it.
func (p *Port) Set(from, to Line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.from.Line, p.to.Line = from, to
}

// SetLink says how the way from this node to one other node is. Packets take it in addition
// to the lines of both ports. The way back and the ways to other nodes do not change.
func (p *Port) SetLink(to *Port, line Line) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.links == nil {
		p.links = map[*Port]*direction{}
	}
	p.links[to] = &direction{Line: line, rand: p.from.rand}
}

// Inspect shows look each packet that the node sends. look may change it.
func (p *Port) Inspect(look func(packet []byte)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inspect = look
}

// Close takes the device away.
func (p *Port) Close() error { return p.tap.Close() }

// forward hands what the node sends to all others: their devices know what is theirs.
func (p *Port) forward() {
	defer close(p.due)
	b := make([]byte, 1<<16)
	for {
		n, err := p.tap.Read(b)
		if err != nil {
			return // closed
		}
		if p.loses(b[:n]) {
			continue
		}
		p.mu.Lock()
		if p.inspect != nil {
			p.inspect(b[:n])
		}
		inOrder := p.from.InOrder
		p.mu.Unlock()
		if inOrder {
			p.enqueue(b[:n])
		} else {
			p.eachOther(func(other *Port) { p.carry(other, b[:n]) })
		}
	}
}

func (p *Port) eachOther(do func(*Port)) {
	p.wire.mu.Lock()
	ports := p.wire.ports
	p.wire.mu.Unlock()
	for _, other := range ports {
		if other != p {
			do(other)
		}
	}
}

// mostUnderWay is how many packets a line with InOrder holds.
const mostUnderWay = 4096

type duePacket struct {
	at   time.Time
	data []byte
}

// enqueue puts a packet on a line with InOrder. b is the caller's.
func (p *Port) enqueue(b []byte) {
	p.mu.Lock()
	copies, delay := p.from.pass(b)
	p.mu.Unlock()
	for range copies {
		p.due <- duePacket{time.Now().Add(delay), bytes.Clone(b)}
	}
}

func (p *Port) deliverInOrder() {
	for packet := range p.due {
		sleepUntil(packet.at)
		p.eachOther(func(other *Port) { other.deliver(packet.data) })
	}
}

// carry takes a packet over both lines. b is the caller's.
func (p *Port) carry(to *Port, b []byte) {
	p.mu.Lock()
	copies, delay := p.from.pass(b)
	if link := p.links[to]; link != nil {
		more, d := link.pass(b)
		copies, delay = copies*more, delay+d
	}
	p.mu.Unlock()
	for range copies {
		to.mu.Lock()
		more, d := to.to.pass(b)
		to.mu.Unlock()
		for range more {
			to.after(delay+d, b)
		}
	}
}

// pass decides how often a packet arrives, and how late.
func (d *direction) pass(b []byte) (copies int, delay time.Duration) {
	if d.Line == (Line{}) {
		return 1, 0
	}
	const ethernetHeader = 14
	if d.rand.Float64()*100 < d.Loss || d.MTU > 0 && len(b)-ethernetHeader > d.MTU {
		return 0, 0
	}
	copies = 1
	if d.rand.Float64()*100 < d.Duplicate {
		copies = 2
	}
	delay = d.Delay
	if d.Jitter > 0 {
		delay += time.Duration(d.rand.Int64N(int64(d.Jitter)))
	}
	if d.MBit > 0 {
		now, free := time.Now(), &d.free[0]
		if d.Twin && binary.BigEndian.Uint16(b[12:]) == unix.ETH_P_IPV6 {
			free = &d.free[1]
		}
		if free.Before(now) {
			*free = now
		}
		if free.Sub(now) > longestQueue && !d.InOrder {
			return 0, 0
		}
		*free = free.Add(time.Duration(len(b)) * 8 * time.Microsecond / time.Duration(d.MBit))
		delay += free.Sub(now)
	}
	return copies, delay
}

// after delivers a packet late. b is the caller's.
func (p *Port) after(d time.Duration, b []byte) {
	if d == 0 {
		p.deliver(b)
		return
	}
	own := append([]byte(nil), b...)
	time.AfterFunc(d, func() { p.deliver(own) })
}

// deliver gives a packet to the node. It is lost if the device is down or gone.
func (p *Port) deliver(b []byte) { _, _ = p.tap.Write(b) }
