package main

import (
	"context"
	"fmt"
	"io"
	"os"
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
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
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

func TestLongLogicalVolumeWithoutARecord(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha, id := s.nodes[0], volume.IDFor("lost")
	// The agent reaches LVM through nsenter. This one knows a single logical volume, which is a file.
	disk, nsenter := s.dir+"/vg/urbd-"+id, s.dir+"/nsenter"
	script := fmt.Sprintf("#!/bin/sh\ncase $6 in\nlvs) [ ! -e %[1]s ] || echo urbd-%[2]s 4194304 ;;\nlvremove) rm %[1]s ;;\nesac\n", disk, id)
	check(t, os.WriteFile(nsenter, []byte(script), 0o755))
	alpha.agent.Kill()
	alpha.Shell(fmt.Sprintf("mount --bind %s $(command -v nsenter); mkdir %s/vg; truncate -s 4M %[3]s; ln -s %[3]s %[4]s", nsenter, s.dir, disk, volume.DiskOf(id)))
	alpha.startAgent("--volume-group", "vg")
	s.awaitHealth(health.Warning, "urbd-csi remove "+id)
	check(t, s.admin().Remove(t.Context(), id, true, io.Discard))
	if _, err := os.Stat(disk); err == nil {
		t.Error("the logical volume is left")
	}
	s.awaitNothingLeft()
}

func TestLongRescueWithoutAWitness(t *testing.T) {
	needLong(t)
	for name, hasAnother := range map[string]bool{"another witness is named": true, "none is named": false} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 10*time.Second, "delta")
			alpha, beta := s.nodes[0], s.nodes[1]
			lost := siteWitness{t, s.dir + "/witness", "10.77.0.200:7701"}
			check(t, s.lab.TryRoot("ip", "link", "set", "lo", "up"))
			witness := s.lab.StartRoot("witness", "urbd", "witness", "--state", lost.state, "--listen", lost.address)
			witness.AwaitLog("token:")
			s.useWitness(&lost)
			c := s.newClaim("data", "ext4", 16*mib).create()
			c.startPod(alpha)
			c.write(alpha, "first")
			witness.Kill()
			beta.destroy()
			s.awaitHealth(health.Critical, "urbd-csi rescue "+c.id)
			if hasAnother {
				s.useWitness(new(s.startWitness(7702)))
			} else {
				s.useWitness(nil)
			}
			c.rescue()
			c.write(alpha, "second")
			s.awaitHealth(health.OK)
		})
	}
}
