package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
)

func expectRefusal(t testing.TB, what string, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("%s: the answer is %v, and should be a refusal with %q", what, err, words)
	}
}

// asDevice returns the claim as a pod with volumeMode: Block has it.
func (c *claim) asDevice() *claim {
	raw := *c
	raw.use = c.newClaim("", "", 0).use
	return &raw
}

// onDevice runs a script in which $dev is the volume's device.
func (c *claim) onDevice(n *siteNode, script string) {
	c.t.Helper()
	raw := c.asDevice()
	raw.startPod(n)
	n.Shell("dev=" + raw.target() + "; " + script)
	raw.endPod(n)
}

func TestAPodGetsItsVolumeOrAnError(t *testing.T) {
	s := newSite(t, time.Hour)
	alpha := s.nodes[0]
	once := context.WithValue(t.Context(), onlyOnce{}, true)
	c := s.newClaim("data", "ext4", 16*mib).create()
	c.startPod(alpha)
	publish := func(use *csi.VolumeCapability, path string, isReadOnly bool) error {
		_, err := alpha.NodePublishVolume(once, &csi.NodePublishVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging(), TargetPath: path, VolumeCapability: use, Readonly: isReadOnly})
		if err == nil {
			alpha.Run("umount", path)
		}
		return err
	}

	t.Log("A path at which the node would not see the mount is refused.")
	alpha.Shell("cd " + kubeletDir + "; mkdir ../kubelet2 private; ln -s ../kubelet2 link; mount -t tmpfs --make-private private private")
	for _, path := range []string{"/run/snap/kubelet/a", kubeletDir + "2/b", kubeletDir + "/../kubelet2/c", kubeletDir + "/link/d", kubeletDir + "/link", kubeletDir + "/missing/e", kubeletDir + "/private/f"} {
		_, err := alpha.NodeStageVolume(once, &csi.NodeStageVolumeRequest{VolumeId: c.id, StagingTargetPath: path, VolumeCapability: c.use})
		expectRefusal(t, "staging at "+path, err, "csi.kubeletDir")
		if err == nil {
			alpha.Run("umount", path)
		}
		expectRefusal(t, "publishing at "+path, publish(c.use, path, false), "csi.kubeletDir")
	}

	t.Log("A device that would take writes is not given out as read-only.")
	expectRefusal(t, "a read-only device", publish(c.asDevice().use, c.target()+"2", true), "readOnly")

	t.Log("A stranger's copy of the mounts does not hold the volume.")
	stranger := alpha.Start("stranger", "unshare", "--mount", "--propagation=private", "sh", "-c", "echo copied; exec sleep infinity")
	stranger.AwaitLog("copied")
	_, err := alpha.NodeUnpublishVolume(once, &csi.NodeUnpublishVolumeRequest{VolumeId: c.id, TargetPath: c.target()})
	check(t, err)
	if _, err = alpha.NodeUnstageVolume(once, &csi.NodeUnstageVolumeRequest{VolumeId: c.id, StagingTargetPath: c.staging()}); err != nil {
		t.Errorf("the volume stays on its node: %v", err)
	}
	stranger.Kill()

	t.Log("A file system is checked before it is mounted.")
	c.onDevice(alpha, "debugfs -w -R 'clri <2>' $dev; debugfs -w -R 'ssv state 2' $dev")
	expectRefusal(t, "a damaged file system", c.stage(once, alpha), "Repair")
}

func TestLongRestoredFileSystem(t *testing.T) {
	needLong(t)
	s := newSite(t, time.Hour)
	alpha := s.nodes[0]
	c := s.newClaim("data", "xfs", 400*mib).create()
	mkfs := "mkfs.xfs -q -f -K -d size=300m -m uuid=3f1c0a52-7e0b-4d57-9d1e-6a2b8c4f0e11 "
	c.onDevice(alpha, mkfs+"$dev")
	original := s.newClaim("original", "xfs", 300*mib).create()
	original.onDevice(alpha, mkfs+"$dev")
	original.startPod(alpha)
	check(t, c.stage(context.WithValue(t.Context(), onlyOnce{}, true), alpha))
	c.startPod(alpha)
	if got, want := c.stats(alpha).Usage[0].Total, original.stats(alpha).Usage[0].Total+100*mib; got != want {
		t.Errorf("the file system has %d bytes, and its claim has room for %d", got, want)
	}
}
