package verbs

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/verb"
)

// resticFinding is doctor's check of restic and FUSE. What they lack is a warning only on a node that uses them.
func resticFinding(targets []verb.Local) machine.Finding {
	version, err := restic.CheckMachine()
	if err == nil {
		return machine.Fine("restic", "restic %s and FUSE work, so backups can be encrypted and can go to a cloud.", version)
	}
	isUsed := slices.ContainsFunc(targets, func(t verb.Local) bool {
		h, _, _ := farcopy.DestinationOf(t.Res.Name) // health reports a damaged file.
		return h != nil && strings.HasPrefix(h.Location, farcopy.ResticPrefix)
	})
	if !isUsed {
		return machine.Fine("restic", "No resource stores in restic. That would not work yet, because %v.", err)
	}
	return machine.Finding{Check: "restic", Problem: "A resource stores in restic, but " + err.Error() + ".",
		Remedy: "Install the packages restic and fuse3, and load the module with 'modprobe fuse'."}
}
