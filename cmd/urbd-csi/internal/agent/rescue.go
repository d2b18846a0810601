package agent

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/moby/sys/mountinfo"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// force has this node go on alone with its disk. Only an administrator's "urbd-csi rescue" asks for that.
func (a *Agent) force(ctx context.Context, v *volume.Volume, c *volume.Copy) error {
	r, err := running(v.ID)
	if err != nil {
		return err
	}
	if !c.IsReady() || !v.HasDisk(a.Node) || !describe(&volume.Copy{}, r).HasData {
		return fmt.Errorf("this node has no whole copy of %s", v.ID)
	}
	return adm(context.WithoutCancel(ctx), "primary", "--force", v.ID)
}

// unforce ends what force has begun, so that a pod can start on any member. It leaves a mounted volume to its pod.
func (a *Agent) unforce(ctx context.Context, v *volume.Volume, _ *volume.Copy) error {
	device := a.knownDevice(v.ID)
	raw, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Root != "/"+filepath.Base(device), false })
	if err != nil || len(raw) > 0 || a.mountOf(v.ID) != nil {
		return err
	}
	return a.release(ctx, v.ID)
}
