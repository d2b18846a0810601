package native

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// VotesDir is where a node keeps the votes of the resource.
const VotesDir = "/var/lib/urbd/votes/" + Resource

// lineageAt is the offset of the record's incarnation in the file of a vote. Releases read that file, so it cannot
// move.
const lineageAt = 32

// Lineage returns the incarnation of the first volume's record: the number that all records have in common until one of
// them ends. It is that of the node's stored vote, and 0 if the node has stored no record.
func (n *Node) Lineage() uint64 {
	n.t.Helper()
	return n.LineageOf(Resource)
}

// LineageOf is Lineage for a resource of another name.
func (n *Node) LineageOf(resource string) uint64 {
	n.t.Helper()
	files, err := filepath.Glob(n.Root(filepath.Join(filepath.Dir(VotesDir), resource, "*.0")))
	if err != nil || len(files) > 1 {
		n.t.Fatalf("%s: the votes of the first volume are %q: %v", n.Name, files, err)
	}
	if len(files) == 0 {
		return 0
	}
	vote, err := os.ReadFile(files[0])
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil || len(vote) < lineageAt+8 {
		n.t.Fatalf("%s: %s has %d bytes: %v", n.Name, files[0], len(vote), err)
	}
	return binary.BigEndian.Uint64(vote[lineageAt:])
}
