package view

import (
	"github.com/urbd/urbd/internal/view/protocol"
)

// This file has what an administrator asks about a block of which no disk has a good copy. It needs no view.

// Copy is a block on one disk.
type Copy = protocol.Copy

// CopiesOf returns the block at an offset as each UpToDate disk in reach has it, whether or not it matches its checksum.
func CopiesOf(resource string, volume int, offset int64) ([]Copy, error) {
	return askForCopies(protocol.Request{Resource: resource, CopiesOf: &protocol.Block{Volume: volume, Offset: offset}})
}

// Accept makes this node's copy of a block the good one, if that is corrupt and no other copy is good. It returns the copies
// that were there before.
func Accept(resource string, volume int, offset int64) ([]Copy, error) {
	return askForCopies(protocol.Request{Resource: resource, Accept: &protocol.Block{Volume: volume, Offset: offset}})
}

func askForCopies(request protocol.Request) ([]Copy, error) {
	answer, err := ask(request, protocol.RepairTimeout+answerTimeout)
	return answer.Copies, err
}
