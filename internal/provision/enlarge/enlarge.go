// Package enlarge grows the volumes of a resource within their present disks, so that "urbdadm restore" can write a backup
// that is slightly larger. That is needed if the backup comes from a disk of the same size that had fewer bitmap slots.
//
// The slots stay, and each bit of the on-disk bitmap then covers more than 4 KiB. A bit in memory and on the wire still covers
// 4 KiB, so only a resync after a restart copies more.
package enlarge

import (
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// Plan is the plan to grow the volumes of a resource, of which this node is Primary, within their disks.
type Plan struct {
	Notes []string // They say what is done to each disk.

	nodes *nodeset.Set
	needs map[int]uint64
}

// Prepare asks all nodes whether their disks can hold so many bytes of each volume. It changes nothing.
func Prepare(resource string, needs map[int]uint64, stderr io.Writer) (_ *Plan, err error) {
	r := &Plan{nodes: &nodeset.Set{Resource: resource, Stderr: stderr}, needs: needs}
	if err = r.nodes.Discover(nil); err == nil {
		err = r.nodes.Lock()
	}
	for _, p := range r.nodes.All {
		if err == nil && (p.Session == nil || p.State == nil || len(p.PeerNames(nodeset.IsConnected)) < len(p.PeerNames(nodeset.AnyConnection))) {
			err = fmt.Errorf("%s has to be up and connected, and 'ssh %[1]s true' has to work from here", p.NodeName)
		}
	}
	for i := 0; err == nil && i < len(r.nodes.All); i++ {
		var reply *protocol.Reply
		if reply, err = r.nodes.All[i].Session.Call(protocol.Request{Step: protocol.StepEnlarge, Restore: &protocol.RestoreRequest{Needs: needs, DryRun: true}}); err == nil {
			r.Notes = append(r.Notes, reply.Restore.Notes...)
		}
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Run changes one node after the other, and the Primary last. No data are lost if it is interrupted.
func (r *Plan) Run() error {
	lead := r.nodes.Lead
	others := slices.DeleteFunc(slices.Clone(r.nodes.All), func(p *nodeset.Node) bool { return p == lead })
	for _, p := range append(others, lead) {
		if _, err := p.Session.Call(protocol.Request{Step: protocol.StepEnlarge, Restore: &protocol.RestoreRequest{Needs: r.needs}}); err != nil {
			return fmt.Errorf("%w\nBring %s up on all nodes, make this one Primary, and repeat the command", err, r.nodes.Resource)
		}
	}
	return nil
}

// Close ends the sessions with the nodes.
func (r *Plan) Close() { r.nodes.Close() }
