package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// admin returns what a command in the controller's pod works with.
func (s *site) admin() *controller.Controller {
	return controller.New(s.running.Options, s.api, zerolog.Nop())
}

func (c *claim) rescue() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	check(c.t, c.admin().Rescue(ctx, "default/"+c.id, "", true, io.Discard))
}

func TestLongRescue(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour, "delta")
	alpha, beta, gamma, delta := s.nodes[0], s.nodes[1], s.nodes[2], s.nodes[3]
	c := s.newClaim("data", "ext4", 16*mib).create()
	if c.secret().Members[2].Node == delta.kubeName() {
		gamma, delta = delta, gamma
	}
	c.startPod(alpha)
	c.write(alpha, "first")
	c.endPod(alpha)

	t.Log("Two nodes return with empty disks. While they are away, they may have newer data.")
	for _, n := range []*siteNode{alpha, gamma} {
		n.agent.Kill()
		n.Kill()
	}
	expectRefusal(t, "a rescue beside silent nodes", s.admin().Rescue(t.Context(), c.id, "", true, io.Discard), "delete the Node")
	for _, n := range []*siteNode{alpha, gamma} {
		n.Shell("rm -r /etc/urbd.d/* /var/lib/urbd/* /run/urbd/*")
		n.Boot()
		n.startAgent()
	}
	s.awaitHealth(health.Critical, "urbd-csi rescue "+c.id, "disk of beta.example")
	expectRefusal(t, "a rescue without --yes", s.admin().Rescue(t.Context(), c.id, "", false, io.Discard), "--yes")
	c.rescue()
	s.awaitHealth(health.OK)
	c.startPod(alpha)
	c.expect(alpha, "first")

	t.Log("Two nodes are lost for good below a pod, and a spare one gets the second copy.")
	beta.destroy()
	gamma.destroy()
	s.awaitHealth(health.Critical, "urbd-csi rescue "+c.id)
	c.rescue()
	c.write(alpha, "second")
	c.endPod(alpha)
	c.startPod(delta)
	c.expect(delta, "second")
	if v := c.secret(); !v.HasDisk(delta.kubeName()) {
		t.Errorf("the spare node has no disk in %+v", v)
	}
}

func TestLongLeftovers(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	retained, lost := s.newClaim("retained", "", 4*mib).create(), s.newClaim("lost", "", 4*mib).create()
	s.awaitHealth(health.OK)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(s.running)
	metrics := fmt.Sprint(must(registry.Gather()))
	for _, word := range []string{"urbd_csi_volume_health", `"default"`, retained.id, "urbd_csi_pool_free_bytes", volume.Pool} {
		if !strings.Contains(metrics, word) {
			t.Errorf("the metrics lack %s: %s", word, metrics)
		}
	}
	expectRefusal(t, "a volume with a PersistentVolume", s.admin().Remove(t.Context(), retained.id, true, io.Discard), "PersistentVolume")

	number := lost.secret().Number
	s.api.edit(func() { clear(s.api.claims); delete(s.api.secrets, number) })
	s.awaitHealth(health.Warning, "urbd-csi remove "+retained.id, "urbd-csi remove "+lost.id)
	var list strings.Builder
	s.admin().PrintLeftovers(&list)
	for _, c := range []*claim{retained, lost} {
		if !strings.Contains(list.String(), c.id) {
			t.Errorf("%s is not among the leftovers:\n%s", c.id, &list)
		}
		expectRefusal(t, "a removal without --yes", s.admin().Remove(t.Context(), c.id, false, io.Discard), "--yes")
		check(t, s.admin().Remove(t.Context(), c.id, true, io.Discard))
	}
	s.awaitNothingLeft()
}
