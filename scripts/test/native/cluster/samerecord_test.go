package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// watchRecord waits until all nodes have stored a record. The function that it returns ends the test if a node has
// ended that record since, or has stored another one. A record that ends is replaced within a moment, so the promise
// in the status would not show that.
func watchRecord(t *testing.T, c *native.Cluster) (checkSameRecord func()) {
	t.Helper()
	promiseIs(t, c, "urbd")
	var lineage uint64
	lab.Eventually(t, time.Minute, "one record in all votes", func() error {
		lineage = c.Nodes[0].Lineage()
		for _, n := range c.Nodes {
			if lineage == 0 || n.Lineage() != lineage {
				return errors.New(n.Name + " has not stored it")
			}
		}
		return nil
	})
	logged := map[*native.Node]int{}
	for _, n := range c.Nodes {
		logged[n] = len(n.Daemon().Log())
	}
	return func() {
		t.Helper()
		for _, n := range c.Nodes {
			log := n.Daemon().Log()[logged[n]:]
			if now := n.Lineage(); now != lineage || strings.Contains(log, "record has ended") || strings.Contains(log, "ended the record") {
				t.Fatalf("the record %#x has ended on %s, whose vote has %#x:\n%s", lineage, n.Name, now, log)
			}
		}
	}
}
