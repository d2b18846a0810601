package health

import "fmt"

// This file reports nodes that were removed while they were down, and have come back.

// removedNodes must run last. On a removed node it discards all other findings, because their advice would try to
// reconnect the node.
func (j *checker) removedNodes() {
	name := j.r.Name
	if callers := j.r.Facts.RemovedCallers; callers != "" {
		f := Finding{Kind: RemovedNode, Level: Warning, Reason: fmt.Sprintf("%s, which 'urbdadm apply' has removed, still ran %s within the last minute.", callers, name),
			Doing: "The daemon tells a removed node that it has left. That node then runs no service and sends no backup.",
			Risk:  "A node with another program may serve its old data."}
		f.Advise(fmt.Sprintf("Run 'urbdadm destroy %s' on %s, which cleans only that node.", name, callers))
		j.add(f)
	}
	if by := j.r.Facts.RemovedBy; by != "" {
		f := Finding{Kind: RemovedNode, Level: Critical, Reason: fmt.Sprintf("This node has been removed from %s while it was away. %s has gone on without it.", name, by),
			Doing: "The daemon connects to no other node, and this one runs no service and sends no backup.",
			Risk:  "The disk here may have writes that the cluster lacks. Nothing merges them."}
		f.Advise(fmt.Sprintf("To copy files from this disk first, promote it with 'urbdadm primary --force %s'. Then run 'urbdadm destroy %[1]s' here, which cleans only this node. "+
			"'urbdadm apply' on %s can add it again.", name, by))
		j.report.Findings = nil
		j.add(f)
	}
}
