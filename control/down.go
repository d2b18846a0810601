package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control/genl"
)

// down takes a resource apart from the top: role, connections, disks, volumes, the rest. If a step
// is refused, down names it and takes back the steps before it.
func (q *request) down() Result {
	var done []downStep
	for _, step := range q.downSteps() {
		r := step.do()
		if r.Succeeded() {
			done = append(done, step)
		} else if r.Code != genl.SSAlreadyStandalone {
			r.Info = append([]string{step.failed}, r.Info...)
			r.Info = append(r.Info, rollBack(done)...)
			return r
		}
	}
	return OK()
}

type goingDown struct{}

// IsDown reports whether a call of a Backend is a step of taking its resource down.
func IsDown(ctx context.Context) bool { return ctx.Value(goingDown{}) != nil }

// A downStep is one step of down.
type downStep struct {
	failed string // DRBD's words for its failure.
	do     func() Result
	undo   func() Result // It is nil for the removal of an object, which comes after all that can be refused.
}

// rollBack undoes steps, the last one first. It returns a line for the administrator if that fails.
func rollBack(steps []downStep) []string {
	const advice = "The resource is partly down. Repeat the command, or bring it up again with 'urbdadm adjust'."
	for _, step := range slices.Backward(steps) {
		if step.undo == nil {
			return []string{advice}
		}
		if r := step.undo(); !r.Succeeded() {
			return []string{fmt.Sprintf("An earlier step could not be taken back (%v). %s", r.Code, advice)}
		}
	}
	return nil
}

func (q *request) downSteps() []downStep {
	b, ctx, res := q.backend, q.ctx, q.res
	ofDown := context.WithValue(ctx, goingDown{}, true)
	steps := []downStep{{"failed to demote", func() Result { return b.Secondary(ctx, res.Name, false) }, func() Result {
		if res.Info.Role != genl.RolePrimary {
			return OK()
		}
		return b.Primary(ctx, res.Name, false)
	}}}
	for _, c := range res.dependentPeersFirst() {
		p := Peer{res.Name, c.PeerNodeID}
		steps = append(steps, downStep{"failed to disconnect",
			func() Result { return b.Disconnect(ofDown, p, false) },
			func() Result { return b.Connect(ctx, p, genl.ConnectParms{}) }})
	}
	for _, d := range res.Devices {
		if d.Disk != nil {
			steps = append(steps, downStep{"failed to detach",
				func() Result { return b.Detach(ctx, d.Minor, genl.DetachParms{}) },
				func() Result { return b.Attach(ctx, d.Minor, *d.Disk) }})
		}
	}
	for _, d := range res.Devices {
		steps = append(steps, downStep{failed: "failed to delete volume", do: func() Result { return b.DelMinor(ofDown, d.Minor) }})
	}
	for _, c := range res.Connections {
		steps = append(steps, downStep{failed: "failed to delete connection", do: func() Result { return b.DelPeer(ofDown, Peer{res.Name, c.PeerNodeID}) }})
	}
	return append(steps, downStep{failed: "failed to delete resource", do: func() Result { return b.DelResource(ctx, res.Name) }})
}

// dependentPeersFirst returns the connections, beginning with those to Primaries that have no good
// data of their own. Only such a peer refuses to let us go, and it has to be asked before we have left
// any other.
func (r *Resource) dependentPeersFirst() []Connection {
	var first, rest []Connection
	for _, c := range r.Connections {
		if c.Info.Role == genl.RolePrimary && c.lacksData() {
			first = append(first, c)
		} else {
			rest = append(rest, c)
		}
	}
	return append(first, rest...)
}
