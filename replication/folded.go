package replication

import (
	"github.com/urbd/urbd/replication/internal/blocks"
	"github.com/urbd/urbd/replication/unit"
)

// folded are earlier writes of its epoch that a request stands for: fold.go.
type folded struct {
	writes uint32
	blocks blocks.Set
}

func (p *requestPool) takeFolded() *folded {
	n := len(p.spare) - 1
	if n < 0 {
		return new(folded)
	}
	f := p.spare[n]
	p.spare = p.spare[:n]
	return f
}

func (p *requestPool) putFolded(f *folded) {
	f.writes = 0
	f.blocks.Clear()
	p.spare = append(p.spare, f)
}

// missedFolded marks the writes that r stands for.
func (p *PeerDevice) missedFolded(r *Request) {
	if r.folded != nil {
		r.folded.blocks.Each(func(from, n unit.Sector) { p.setOutOfSync(from, n) })
	}
}

// endFolded lets go of them. Their extents are held for as long as its own.
func (c *Core) endFolded(r *Request) {
	d := r.dev
	if d.folder == r {
		d.folder = nil
	}
	if r.folded == nil {
		return
	}
	if r.inAL && d.al != nil {
		for e := range r.folded.blocks.Extents() {
			d.al.End(e, e)
		}
	}
	c.reqs.putFolded(r.folded)
	r.folded = nil
}
