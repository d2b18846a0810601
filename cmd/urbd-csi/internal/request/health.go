package request

import (
	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/urbd/urbd/internal/health"
)

// Health puts the condition of a volume in CSI's terms. A volume that is well has no entry.
func Health(id string, level health.Level, text string) *csi.VolumeHealth {
	h := &csi.VolumeHealth{VolumeId: id}
	entry := &csi.VolumeHealth_VolumeHealthEntry{Status: csi.VolumeHealthErrorType_DEGRADED, Reason: "Degraded", Message: text}
	if level == health.Critical {
		entry.Status, entry.Reason = csi.VolumeHealthErrorType_INACCESSIBLE, "Inaccessible"
	}
	if level != health.OK {
		h.HealthStatuses = append(h.HealthStatuses, entry)
	}
	return h
}
