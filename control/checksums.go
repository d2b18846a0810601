package control

import (
	"context"

	"github.com/urbd/urbd/control/genl"
)

// checksummer is a Backend whose disks can keep checksums.
type checksummer interface {
	// ChangeChecksums answers with whole sentences for the administrator, also if it succeeds.
	ChangeChecksums(ctx context.Context, minor uint32, change genl.ChecksumsChange) Result
}

// checksums answers CmdChecksums.
func (q *request) checksums() Result {
	var p genl.ChecksumsParms
	if _, err := q.m.Get(&p); err != nil {
		return q.decoded(err)
	}
	backend, ok := q.backend.(checksummer)
	switch {
	case !ok || p.Change > genl.ChecksumsMove:
		return Fail(genl.ErrInvalidRequest, "this daemon cannot do that with checksums")
	case q.dev.Disk == nil && p.Change != genl.ChecksumsOffer:
		return Code(genl.ErrNoDisk)
	}
	return backend.ChangeChecksums(q.ctx, q.dev.Minor, p.Change)
}
