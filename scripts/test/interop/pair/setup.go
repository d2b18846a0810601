package pair

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urbd/urbd/internal/cli/series"
	"github.com/urbd/urbd/scripts/lab"
)

// adminLimit is how long an admin command may take (scaled).
const adminLimit = 30 * time.Second

// execute runs a command line on the node. All of urbdsetup's are done by one process: to start one
// for each would be most of a row's time.
func (n *Node) execute(line []string) (lab.Output, error) {
	if line[0] != program("urbdsetup") || n.idle == nil {
		return n.Exec(adminLimit, "", line...)
	}
	var tool *series.Tool
	var err error
	select {
	case tool = <-n.idle:
	default:
		if e := n.Inside(func() { tool, err = series.Start(line[0], os.Stderr) }); e != nil || err != nil {
			return lab.Output{}, fmt.Errorf("start of %s: %w", line[0], errors.Join(e, err))
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), lab.Scale(adminLimit))
	defer cancel()
	end, err := tool.Run(ctx, line[1:], nil)
	if err != nil {
		return lab.Output{}, fmt.Errorf("%v: %w", line, errors.Join(ctx.Err(), err))
	}
	select {
	case n.idle <- tool:
	default:
		err = tool.Close()
	}
	return lab.Output{Stdout: string(end.Out), Stderr: string(end.Err), Status: end.Code}, err
}

// KeepTools has the nodes keep their process of urbdsetup between commands, until end.
func (c *Cluster) KeepTools() (end func()) {
	for _, n := range c.Nodes {
		n.idle = make(chan *series.Tool, 1)
	}
	return func() {
		for _, n := range c.Nodes {
			if len(n.idle) > 0 {
				_ = (<-n.idle).Close() // it has answered all that it was asked
			}
		}
	}
}
