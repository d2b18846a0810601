package node

import (
	"context"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/replication"
)

// ConfirmPrimary has a Primary renew its leases, and examines the resource. It leaves out whatever may wait for a file
// system or for a helper process, because the IP address of a service expires if the answer is late.
func (n *Node) ConfirmPrimary(name string) []control.Resource {
	r := n.find(name)
	if r == nil {
		return nil
	}
	r.mu.Lock()
	e, isPrimary := r.engine, r.role.primary()
	r.mu.Unlock()
	if e != nil && isPrimary {
		ctx, cancel := context.WithTimeout(r.lifetime, statusTimeout)
		defer cancel()
		_, _ = e.Command(ctx, &replication.Command{Kind: replication.CmdRenewLeases}) // The facts tell of an engine that does not answer.
	}
	return []control.Resource{r.examine(nil)}
}

// SubscribeToHints has hint called whenever the facts of a resource may have changed without a command. hint must not block.
func (n *Node) SubscribeToHints(hint func(resource string)) { n.hint.Store(&hint) }

// hint wakes the resource's promoter. Whatever changes a fact that promoters read has to call it. It does not block.
func (r *resource) hint() {
	if hint := r.n.hint.Load(); hint != nil {
		(*hint)(r.name())
	}
}
