package main

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// schedule plays a pod with some claims: it waits for a node that it may run on and that has all their labels, and starts there.
func (s *site) schedule(allowed []*siteNode, claims ...*claim) (chosen *siteNode) {
	s.t.Helper()
	pod := controller.Pod{Name: "pod", UID: "pod", MayMove: true, IsStuck: true, CanRun: func(node string) bool {
		isOpen := slices.ContainsFunc(s.api.Nodes(), func(n decide.Node) bool { return n.Name == node && !n.IsCordoned })
		return isOpen && slices.ContainsFunc(allowed, func(n *siteNode) bool { return n.kubeName() == node })
	}}
	for _, c := range claims {
		pod.Claims = append(pod.Claims, "default/"+c.id)
	}
	s.api.edit(func() { s.api.pods = []controller.Pod{pod} })
	s.await("a node for the pod", func() error {
		for _, n := range s.api.Nodes() {
			if pod.CanRun(n.Name) && !slices.ContainsFunc(claims, func(c *claim) bool { return !slices.Contains(n.Labels, c.id) }) {
				pod.Node, pod.IsStuck = n.Name, false
				return nil
			}
		}
		return errors.New("none has all labels")
	})
	s.api.edit(func() { s.api.pods = []controller.Pod{pod} })
	chosen = s.nodes[slices.IndexFunc(s.nodes, func(n *siteNode) bool { return n.kubeName() == pod.Node })]
	for _, c := range claims {
		s.await("the start of the pod", func() error { return c.stage(s.t.Context(), chosen) })
		c.startPod(chosen)
	}
	return chosen
}

func (c *claim) awaitMembers(fits func(v *volume.Volume) bool) {
	c.t.Helper()
	c.await("other members", func() error {
		if v := c.secret(); v.Changing || !fits(&v) {
			return fmt.Errorf("the Secret is %+v", v)
		}
		return nil
	})
}

func TestLongAPodRunsWhereverItMay(t *testing.T) {
	needLong(t)
	s := newSite(t, 20*time.Second, "delta")
	alpha, beta, gamma, delta := s.nodes[0], s.nodes[1], s.nodes[2], s.nodes[3]
	first, second := s.newClaim("first", "ext4", 16*mib), s.newClaim("second", "", 4*mib)
	second.request.AccessibilityRequirements.Requisite[1].Segments[volume.NodeLabel] = gamma.kubeName()
	delta.edit(func(n *decide.Node) { n.IsClosed = true })
	s.schedule(s.nodes[:3], first.create(), second.create())
	first.write(alpha, "first")
	second.write(alpha, "second")

	t.Log("The second pod of a rolling update is offered only the node of the first.")
	first.awaitLabels(alpha)

	t.Log("A pod whose claims have their other disks on different nodes fails over.")
	alpha.edit(func(n *decide.Node) { n.IsCordoned = true })
	alpha.Cut()
	began := time.Now()
	s.await("the fail-over", func() error {
		if pods := s.api.Pods("default/" + first.id); len(pods) > 0 {
			return fmt.Errorf("the pods are %v", pods)
		}
		return nil
	})
	n := s.schedule([]*siteNode{alpha, beta, gamma}, first, second)
	first.expect(n, "first")
	second.expect(n, "second")
	first.write(n, "third")
	t.Logf("The next write came %v after the cut.", time.Since(began))
	first.endPod(n)
	second.endPod(n)

	t.Log("A pod that no member may run gets a node, also while a member is away. The data follow.")
	s.schedule([]*siteNode{delta}, first, second)
	first.expect(delta, "third")
	for _, c := range []*claim{first, second} {
		c.awaitMembers(func(v *volume.Volume) bool { return v.HasDisk(delta.kubeName()) })
	}
	second.expect(delta, "second")
	s.awaitHealth(health.Warning, "No node but delta.example can run its pod")
}

func TestLongFailOverWithoutALeader(t *testing.T) {
	needLong(t)
	s := newSite(t, 20*time.Second)
	alpha, beta := s.nodes[0], s.nodes[1]
	c := s.newClaim("data", "ext4", 16*mib).create()

	t.Log("A Primary without a pod does not keep a pod from another member.")
	s.await("the promotion", func() error { _, err := beta.Try("urbdadm", "primary", c.id); return err })
	c.awaitLabels(beta)
	s.schedule([]*siteNode{alpha}, c)
	c.write(alpha, "first")
	c.awaitLabels(alpha)

	t.Log("The leader dies with the pod's node, and the other controller does not wait for the Lease.")
	s.isStandby = true
	s.restartController(func(o *controller.Options) { o.FailOverAfter = 5 * time.Second })
	alpha.Cut()
	began := time.Now()
	s.await("the fail-over", func() error {
		if pods := s.api.Pods("default/" + c.id); len(pods) > 0 {
			return fmt.Errorf("the pods are %v", pods)
		}
		return nil
	})
	n := s.schedule(s.nodes, c)
	c.expect(n, "first")
	c.write(n, "second")
	t.Logf("The next write came %v after the cut.", time.Since(began))
}

func TestLongReplacingAllNodes(t *testing.T) {
	needLong(t)
	s := newSite(t, 10*time.Second, "delta", "epsilon", "zeta")
	fresh := slices.Clone(s.api.nodes[3:])
	s.api.edit(func() { s.api.nodes = s.api.nodes[:3] })
	c := s.newClaim("data", "ext4", 16*mib).create()
	user := s.schedule(s.nodes, c)
	c.write(user, "start")
	s.await("the guards", func() error { return s.api.expectHolds(decide.Spare, decide.Spare, decide.Spare) })

	t.Log("A tool only drains, deletes and adds nodes.")
	for i, old := range []*siteNode{s.nodes[1], s.nodes[0], s.nodes[2]} {
		old.edit(func(n *decide.Node) { n.IsCordoned = true })
		s.await("the drain of "+old.Name, func() error { return s.api.evictGuard(old.kubeName()) })
		if old == user {
			c.endPod(old)
			user = s.schedule(s.nodes, c)
		}
		c.write(user, old.Name)
		old.destroy()
		s.await("the hold on the other drains", func() error { return s.api.expectHolds(decide.Needed, decide.Needed) })
		s.api.edit(func() { s.api.nodes = append(s.api.nodes, fresh[i]) })
	}
	s.awaitHealth(health.OK)
	c.endPod(user)
	c.expect(s.schedule(slices.DeleteFunc(slices.Clone(s.nodes), func(n *siteNode) bool { return n == user }), c), "gamma")
}

func TestLongEvacuation(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour, "delta")
	alpha := s.nodes[0]
	c := s.newClaim("data", "ext4", 16*mib).create()
	s.schedule(s.nodes, c)
	c.write(alpha, "first")
	alpha.edit(func(n *decide.Node) { n.IsEvacuated = true })
	s.await("the eviction", func() error {
		if pods := s.api.Pods("default/" + c.id); len(pods) > 0 {
			return fmt.Errorf("the pods are %v", pods)
		}
		return nil
	})
	c.endPod(alpha)
	c.expect(s.schedule(s.nodes, c), "first")
	s.await("the empty node", func() error {
		_, err := alpha.Try("test", "!", "-e", volume.RecordOf(c.id))
		return err
	})
	s.awaitHealth(health.OK)
}
