package fault

import (
	"bytes"
	"sync"
)

// loss is which packets of a node get nowhere.
type loss struct {
	pattern []byte
	hit     func()
}

// Lose drops every packet from the node that contains the pattern, until heal is called. A TCP stream hangs at that
// point, and then goes on. hit is closed when the first packet is dropped.
func (p *Port) Lose(pattern []byte) (hit <-chan struct{}, heal func()) {
	set := func(l *loss) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.lost = l
	}
	c := make(chan struct{})
	set(&loss{pattern, sync.OnceFunc(func() { close(c) })})
	return c, func() { set(nil) }
}

func (p *Port) loses(packet []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lost == nil || !bytes.Contains(packet, p.lost.pattern) {
		return false
	}
	p.lost.hit()
	return true
}
