package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/urbd/urbd/internal/prose"
)

// This file reports the problems that this node has found in the restic repositories of a resource.

func (j *checker) repositories() {
	for _, place := range slices.Sorted(maps.Keys(j.Repositories)) {
		found, repair := j.Repositories[place], j.adm("backup", j.r.Name, place, "--repair")
		report := func(reason, risk, advice string) {
			f := Finding{Kind: BackupFails, Level: Warning, Reason: sentence(reason), Doing: doingNothing, Risk: risk}
			f.Advise(advice, repair)
			j.add(f)
		}
		if len(found.Vanished) > 0 {
			report(fmt.Sprintf("These backups have vanished from %s, and urbd has not removed them: %s", place, prose.List(found.Vanished, "and")),
				"They cannot be restored, and whatever has removed them may remove more.",
				"Check that the store is mounted, and whether 'restic forget' or a lifecycle rule of the store has removed them. If they are lost, this command checks the rest and ends the warning.")
		}
		if found.OpenError != "" && len(found.Vanished) == 0 && j.Backup == nil { // The unit of a repeated backup reports that itself.
			f := Finding{Kind: BackupFails, Level: Warning, Reason: sentence(fmt.Sprintf("The repository %s cannot be opened: %s", place, found.OpenError)),
				Doing: doingNothing, Risk: "No snapshot can be taken or restored."}
			f.Advise("Check that the store is mounted, and put good copies of damaged files back. If the password has changed, give the next snapshot --to and --password-file. This command checks it again.",
				j.adm("backup", j.r.Name, "--list"))
			j.add(f)
		}
		if found.Unreadable != "" {
			report(fmt.Sprintf("Snapshot files in %s cannot be read: %s", place, found.Unreadable),
				"The backup that needs such a file cannot be restored, and the repository grows.",
				"Replace or delete those files in the store. This command then checks the rest.")
		}
		if found.Corruption != "" && j.Backup == nil { // The unit of a repeated backup reports that itself.
			report(fmt.Sprintf("The repository %s is damaged: %s", place, found.Corruption),
				"A restore or a rollback may fail, and the repository takes no new backup.",
				"This command rebuilds a damaged index, and names the backups that are lost.")
		}
	}
}
