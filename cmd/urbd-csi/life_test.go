package main

import (
	"context"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// A claim is a volume, used as the sidecars and the kubelet use one.
type claim struct {
	*site
	id      string
	use     *csi.VolumeCapability
	request *csi.CreateVolumeRequest
}

// newClaim asks for a raw block device if fs is empty. Its disks are on alpha and beta.
func (s *site) newClaim(name, fs string, size int64) *claim {
	c := &claim{site: s, id: volume.IDFor(name), use: &csi.VolumeCapability{AccessType: &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}},
		AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}}}
	if fs != "" {
		c.use.AccessType = &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{FsType: fs}}
	}
	var where []*csi.Topology
	for _, n := range s.nodes[:2] {
		where = append(where, &csi.Topology{Segments: map[string]string{volume.NodeLabel: n.kubeName()}})
	}
	c.request = &csi.CreateVolumeRequest{Name: name, CapacityRange: &csi.CapacityRange{RequiredBytes: size}, VolumeCapabilities: []*csi.VolumeCapability{c.use},
		AccessibilityRequirements: &csi.TopologyRequirement{Requisite: where, Preferred: where}}
	return c
}

func (c *claim) create() *claim {
	c.t.Helper()
	_, err := c.CreateVolume(c.t.Context(), c.request)
	check(c.t, err)
	c.bind()
	return c
}

func (c *claim) bind() {
	c.api.edit(func() { c.api.claims[c.id] = controller.Claim{Namespace: "default", Name: c.id} })
}

func (c *claim) delete() {
	c.t.Helper()
	_, err := c.DeleteVolume(c.t.Context(), &csi.DeleteVolumeRequest{VolumeId: c.id})
	check(c.t, err)
	c.api.edit(func() { delete(c.api.claims, c.id) })
}

func (c *claim) secret() volume.Volume {
	return *must(c.api.ReadVolumes(c.t.Context(), c.id))[0]
}

func (c *claim) staging() string { return kubeletDir + "/" + c.id + "/staging" }
func (c *claim) target() string  { return kubeletDir + "/" + c.id + "/target" }

func (c *claim) stage(ctx context.Context, n *siteNode) error {
	check(c.t, os.MkdirAll(n.Root(filepath.Dir(c.staging())), 0o750))
	_, err := n.NodeStageVolume(ctx, &csi.NodeStageVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging(), VolumeCapability: c.use})
	return err
}

func (c *claim) startPod(n *siteNode) {
	c.t.Helper()
	check(c.t, c.stage(c.t.Context(), n))
	_, err := n.NodePublishVolume(c.t.Context(), &csi.NodePublishVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging(), TargetPath: c.target(), VolumeCapability: c.use})
	check(c.t, err)
}

func (c *claim) endPod(n *siteNode) {
	c.t.Helper()
	_, err := n.NodeUnpublishVolume(c.t.Context(), &csi.NodeUnpublishVolumeRequest{VolumeId: c.id, TargetPath: c.target()})
	check(c.t, err)
	_, err = n.NodeUnstageVolume(c.t.Context(), &csi.NodeUnstageVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging()})
	check(c.t, err)
}

func (c *claim) file() string {
	if c.use.GetBlock() != nil {
		return c.target()
	}
	return c.target() + "/data"
}

func (c *claim) write(n *siteNode, text string) {
	c.t.Helper()
	n.Shell(fmt.Sprintf("printf %s | dd of=%s conv=fsync,notrunc status=none", text, c.file()))
}

func (c *claim) expect(n *siteNode, text string) {
	c.t.Helper()
	if got := n.Run("head", "-c", fmt.Sprint(len(text)), c.file()); got != text {
		c.t.Fatalf("%s reads %q, and %q was written", n.Name, got, text)
	}
}

func (c *claim) stats(n *siteNode) *csi.NodeGetVolumeStatsResponse {
	return must(n.NodeGetVolumeStats(c.t.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: c.id, VolumePath: c.target()}))
}

// expectDegraded asks the node of the pod and the controller.
func (c *claim) expectDegraded(n *siteNode) {
	c.t.Helper()
	ctx := c.t.Context()
	answers := []*csi.VolumeHealth{
		must(n.NodeGetVolumeHealth(ctx, &csi.NodeGetVolumeHealthRequest{VolumeId: c.id, VolumePublishPath: c.target()})).VolumeHealth,
		must(c.ControllerGetVolumeHealth(ctx, &csi.ControllerGetVolumeHealthRequest{VolumeId: c.id})).VolumeHealth,
	}
	for _, listed := range must(c.ControllerListVolumeHealth(ctx, &csi.ControllerListVolumeHealthRequest{})).Entries {
		if listed.VolumeId == c.id {
			answers = append(answers, listed)
		}
	}
	for _, h := range answers {
		if len(answers) != 3 || len(h.HealthStatuses) != 1 || h.HealthStatuses[0].Status != csi.VolumeHealthErrorType_DEGRADED {
			c.t.Fatalf("the node, the controller and its list say %v, want that each calls the volume degraded", answers)
		}
	}
}

func (c *claim) grow(size int64) {
	c.t.Helper()
	_, err := c.ControllerExpandVolume(c.t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: c.id, CapacityRange: &csi.CapacityRange{RequiredBytes: size}})
	check(c.t, err)
}

func (c *claim) awaitLabels(want ...*siteNode) {
	c.t.Helper()
	c.await("the labels", func() error {
		for i, n := range c.api.Nodes() {
			if has := slices.Contains(n.Labels, c.id); has != slices.Contains(want, c.nodes[i]) {
				return fmt.Errorf("that %s has it is %v", n.Name, has)
			}
		}
		return nil
	})
}

func expectCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Fatalf("the answer is %v, and should have the code %v", err, want)
	}
}

//urbd:short
func TestTheLifeOfVolumes(t *testing.T) {
	s := newSite(t, time.Hour)
	alpha, beta, gamma := s.nodes[0], s.nodes[1], s.nodes[2]
	once := context.WithValue(t.Context(), onlyOnce{}, true)

	t.Log("A volume that no node has room for leaves nothing.")
	_, err := s.CreateVolume(once, s.newClaim("huge", "", volume.MaxSize).request)
	expectCode(t, err, codes.ResourceExhausted)
	s.awaitNothingLeft()

	t.Log("A name is only text. One node at a time has the volume, which is not deleted meanwhile.")
	files := s.newClaim(`"; include "/x"; $(reboot) ../`, "xfs", 300*mib).create()
	files.awaitLabels(alpha, beta)
	files.startPod(alpha)
	files.write(alpha, "first")
	if text := alpha.Run("cat", "/etc/urbd.d/"+files.id+".res"); !strings.Contains(text, "require-encryption yes;") {
		t.Fatalf("the replication may be in the clear:\n%s", text)
	}
	s.await("the refusals", func() error {
		short, cancel := context.WithTimeout(once, time.Second)
		defer cancel()
		if files.stage(short, beta) == nil {
			t.Fatal("a second node has staged the volume")
		}
		if _, err := s.DeleteVolume(once, &csi.DeleteVolumeRequest{VolumeId: files.id}); status.Code(err) != codes.FailedPrecondition {
			return fmt.Errorf("DeleteVolume says %v", err)
		}
		return nil
	})
	before := files.stats(alpha).Usage[0].Total

	t.Log("The end of the last pod frees the volume, because a kubelet that shuts its node down waits for nothing else.")
	s.await("the demotion", func() error { // The call leaves it to the next one if the node lacks quorum for a moment.
		files.startPod(alpha)
		files.expect(alpha, "first")
		_, err := alpha.NodeUnpublishVolume(t.Context(), &csi.NodeUnpublishVolumeRequest{VolumeId: files.id, TargetPath: files.target()})
		if role := alpha.Run("urbdadm", "role", files.id); err != nil || !strings.HasPrefix(role, "Secondary") {
			return fmt.Errorf("the node is %s after %v", role, err)
		}
		return nil
	})
	files.endPod(alpha)

	t.Log("A restored Secret that says 'creating' formats nothing, and the nodes refuse what an overtaken controller asks.")
	old := files.secret()
	old.Generation, old.Phase = 1, volume.Creating
	s.api.edit(func() { s.api.secrets[old.Number] = old })
	files.create()
	target := link.Target{Node: alpha.kubeName(), Address: netip.AddrPortFrom(netip.MustParseAddr(alpha.Addr), defaultPort)}
	for _, old.Generation = range []uint64{1, 100} {
		for _, verb := range []link.Verb{link.Keep, link.Format, link.Trim, link.Remove} {
			if link.NewClient(filepath.Join(s.dir, link.ControllerName)).Do(t.Context(), target, verb, &old) == nil {
				t.Fatalf("the agent has done %q for a volume that is not new", verb)
			}
		}
	}
	if _, err := link.NewClient(filepath.Join(s.dir, link.AgentName)).Report(t.Context(), target, ""); err == nil {
		t.Fatal("an agent answers to the certificate of an agent")
	}

	t.Log("A lost Secret deletes nothing and frees no number, and a PersistentVolume brings it back.")
	s.api.edit(func() { delete(s.api.secrets, old.Number); delete(s.api.claims, files.id) })
	s.awaitHealth(health.Warning, files.id, "no Secret")
	raw := s.newClaim("raw", "", 8*mib).create()
	if raw.secret().Number == old.Number {
		t.Fatal("a number is used twice")
	}
	files.bind()
	s.awaitHealth(health.OK, "default/"+files.id)

	t.Log("Volumes grow, and keep their data.")
	files.grow(340 * mib)
	files.startPod(beta)
	files.expect(beta, "first")
	if after := files.stats(beta).Usage[0].Total; after != before+40*mib {
		t.Fatalf("the file system has grown from %d to %d bytes", before, after)
	}
	files.endPod(beta)
	raw.startPod(alpha)
	raw.write(alpha, "second")
	raw.grow(12 * mib)
	raw.endPod(alpha)

	t.Log("An agent brings up what is down, and a tie-breaker can serve a pod.")
	gamma.Run("urbdadm", "down", raw.id)
	raw.startPod(gamma)
	raw.expect(gamma, "second")
	if size := strings.TrimSpace(gamma.Run("blockdev", "--getsize64", raw.target())); size != fmt.Sprint(12*mib) {
		t.Fatalf("the device has %s bytes", size)
	}
	raw.endPod(gamma)

	t.Log("A volume for one pod at a time is refused to a second one.")
	for _, c := range []*claim{files, raw} {
		c.use.AccessMode.Mode = csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
		c.startPod(alpha)
		c.startPod(alpha)
		_, err := alpha.NodePublishVolume(t.Context(), &csi.NodePublishVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging(), TargetPath: c.target() + "2", VolumeCapability: c.use})
		expectCode(t, err, codes.FailedPrecondition)
		c.endPod(alpha)
	}

	t.Log("A raw volume is not formatted for a mount, although it has no file system.")
	mounted := *raw
	mounted.use = files.use
	expectCode(t, mounted.stage(once, alpha), codes.FailedPrecondition)

	t.Log("A node that is away is cleaned when it is back, and no data show in a new volume.")
	beta.agent.Kill()
	files.delete()
	raw.delete()
	if len(s.api.Volumes()) != 2 {
		t.Fatal("a Secret has gone before its volume")
	}
	beta.startAgent()
	s.awaitNothingLeft()
	raw.create().startPod(beta)
	raw.expect(beta, "\x00\x00\x00\x00\x00\x00")
	raw.endPod(beta)
	raw.delete()
	s.awaitNothingLeft()
}

var long = flag.Bool("long", false, "run the tests that wait for time-outs of the daemons and of the controller")

func needLong(t *testing.T) {
	if !*long {
		t.Skip("it waits for time-outs; make long JOB=csi runs it")
	}
}

func TestLongFailOverAndRebuilding(t *testing.T) {
	needLong(t)
	s := newSite(t, 20*time.Second)
	alpha, beta, gamma := s.nodes[0], s.nodes[1], s.nodes[2]
	c := s.newClaim("data", "ext4", 16*mib).create()
	c.startPod(alpha)
	c.write(alpha, "first")
	s.api.edit(func() {
		for _, name := range []string{"owned", "bare"} {
			s.api.pods = append(s.api.pods, controller.Pod{Name: name, UID: name, Node: alpha.kubeName(), Claims: []string{"default/" + c.id}, MayMove: name == "owned"})
		}
	})

	t.Log("The pod of a node that is cut off moves, with what it has flushed.")
	alpha.Cut()
	began := time.Now()
	s.await("the fail-over", func() error {
		if pods := s.api.Pods("default/" + c.id); len(pods) != 1 || pods[0].Name != "bare" {
			return fmt.Errorf("the pods are %v", pods)
		}
		return nil
	})
	c.awaitLabels(beta)
	c.startPod(beta)
	c.expect(beta, "first")
	c.write(beta, "second")
	t.Logf("The next write came %v after the cut.", time.Since(began))
	c.expectDegraded(beta)
	late := alpha.Start("late", "sh", "-c", "printf late | dd of="+c.file()+" conv=fsync,notrunc")

	t.Log("Its copy is rebuilt on the tie-breaker. When it is back, its write fails, and it is cleaned and joins.")
	s.awaitHealth(health.Warning, "only two nodes")
	alpha.Reconnect()
	if late.Wait(timeout) == 0 {
		t.Fatal("the old node has completed a write")
	}
	s.api.edit(func() { s.api.pods = nil })
	c.endPod(alpha)
	s.awaitHealth(health.OK, "alpha.example without a disk")

	t.Log("A disk that cannot be attached is replaced, and its file goes.")
	gamma.spoilDisk(c.id)
	s.awaitHealth(health.OK, "gamma.example without a disk")
	s.await("the end of the old disk", func() error {
		_, err := gamma.Try("test", "!", "-e", volume.DiskOf(c.id))
		return err
	})

	t.Log("A node that was installed anew gets its copy back.")
	alpha.reinstall()
	s.awaitHealth(health.OK)
	c.endPod(beta)
	c.startPod(alpha)
	c.expect(alpha, "second")
	c.endPod(alpha)
	c.delete()
	s.awaitNothingLeft()
	s.api.edit(func() {
		if !slices.Contains(s.api.reasons, "FailOver") || !slices.Contains(s.api.reasons, "Rebuilding") {
			t.Errorf("the claim's events are %q", s.api.reasons)
		}
	})
}

// BenchmarkClaims makes 50 volumes at once, and then one that it mounts.
func BenchmarkClaims(b *testing.B) {
	s := newSite(b, time.Hour)
	for round := 0; b.Loop(); round++ {
		began := time.Now()
		var all errgroup.Group
		all.SetLimit(8) // That keeps the controller busy, and no call spends its timeout in the queue.
		for i := range 50 {
			all.Go(func() error {
				_, err := s.CreateVolume(b.Context(), s.newClaim(fmt.Sprint(round, "/", i), "ext4", 16*mib).request)
				return err
			})
		}
		check(b, all.Wait())
		b.ReportMetric(time.Since(began).Seconds(), "s/50-claims")
		began = time.Now()
		c := s.newClaim(fmt.Sprint(round), "ext4", 1024*mib).create()
		c.startPod(s.nodes[0])
		b.ReportMetric(time.Since(began).Seconds(), "s/claim")
		c.endPod(s.nodes[0])
	}
	var kib float64
	_, peak, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/status", s.nodes[0].agent.Pid())))), "VmHWM:")
	must(fmt.Sscan(peak, &kib))
	b.ReportMetric(kib/1024, "MiB/agent")
}
