package netlink

import "sync"

// These limit how many requests are worked on at once. A further request is refused with EBUSY. Users other than root
// get only some of the slots, and each of them only a few: a program that asks and does not read the answers keeps a
// slot until sendTimeout is over.
const (
	maxInFlight = 128
	maxOthers   = 96
	maxOfUser   = 16
)

// requestSlots counts the requests that are being worked on.
type requestSlots struct {
	mu     sync.Mutex
	all    int
	others int            // The requests of all users but root.
	of     map[uint32]int // The requests of each of those users, by uid.
}

// take reserves a slot for uid, and returns false if there is none. free releases the slot.
func (p *requestSlots) take(uid uint32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == maxInFlight || uid != 0 && (p.others == maxOthers || p.of[uid] == maxOfUser) {
		return false
	}
	p.all++
	if uid != 0 {
		if p.of == nil {
			p.of = map[uint32]int{}
		}
		p.others++
		p.of[uid]++
	}
	return true
}

func (p *requestSlots) free(uid uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all--
	if uid == 0 {
		return
	}
	p.others--
	p.of[uid]--
	if p.of[uid] == 0 {
		delete(p.of, uid)
	}
}
