package verbs

import (
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health"
)

// addRestores adds the restores to files and disks that have not ended. They belong to no resource.
func addRestores(answer *health.NodeReport) {
	paths, refusals := unfinished.Paths(folders.VarLib)
	for _, p := range paths {
		answer.AddRestore(p.Target, p.Restore)
	}
	for _, err := range refusals {
		answer.AddProblem(health.Warning, err.Error()+".")
	}
	if len(paths)+len(refusals) > 0 {
		answer.Summary = "A restore has not ended. " + answer.Summary
	}
}
