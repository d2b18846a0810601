package verbs

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/internal/ondisk/verifies"
	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/scrub/rescued"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads the stored files of the resources, so that damage shows before a restart needs them.

// fileTimeout limits the reading, because a file system may hang. Files that have not been read by then are not
// checked.
const fileTimeout = 2 * time.Second

// Only the daemon knows the keys of these two files, so only their checksums are verified.
var (
	journalFile = stored.Kind{Limit: stored.LargeLimit, Next: "After a crash the daemon would have only the second copy to go by. Run 'urbd upgrade', which has the file written anew"}
	scrubFile   = stored.Kind{Next: "Run 'urbdadm scrub' for the resource, which has the file written anew"}
)

// filesOfResource is what the stored files of a resource add to its report.
type filesOfResource struct {
	damaged []error // The errors for the files that cannot be used.
	rescued []rescued.Summary

	snapshots    []string // Those that were seen damaged.
	repositories map[string]farcopy.Findings
	pendingSetup health.PendingSetup
}

// checks has a function for each kind of file that the daemon or a unit would read later. Votes are checked against
// their high-water marks. The files of a service and of a schedule have findings of their own.
var checks = map[*statefile.Row]func(statefile.File) []error{
	statefile.Vote:         func(f statefile.File) []error { return votes.Check(f.Path) },
	statefile.Copies:       func(f statefile.File) []error { return statefile.CheckCopies(f.Path) },
	statefile.Promoter:     func(f statefile.File) []error { return servicefile.CheckRunFiles(f.Resource) },
	statefile.BackupStatus: func(f statefile.File) []error { return farcopy.CheckStatus(f.Resource) },
	statefile.Destination:  func(f statefile.File) []error { return errorOf(farcopy.ReadDestination(f.Resource)) },
	statefile.Inventory:    func(f statefile.File) []error { return errorOf(farcopy.ReadFindings(f.Resource)) },
	statefile.Names:        func(f statefile.File) []error { return []error{statefile.CheckNames(f.Path)} },
	statefile.Handlers:     func(f statefile.File) []error { return []error{lasthandlers.Check(folders.Run, f.Resource)} },
	statefile.Journal:      func(f statefile.File) []error { return []error{journalFile.ReadPart(f.Path, &struct{}{})} },
	statefile.ScrubRecord:  func(f statefile.File) []error { return []error{scrubFile.ReadPart(f.Path, &struct{}{})} },
	statefile.Verifies:     func(f statefile.File) []error { return errorOf(verifies.Load(f.Path)) },
	statefile.History:      func(f statefile.File) []error { return errorOf(servicefile.ReadHistory(f.Resource)) },
	statefile.DiskSize:     func(f statefile.File) []error { return errorOf(lastknown.Read(f.Minor, folders.VarLib)) },
	statefile.Disk: func(f statefile.File) []error {
		return []error{knowndisks.Open(folders.VarLib).Check(knowndisks.Volume{Resource: f.Resource, NodeID: uint32(f.Node), Number: uint32(f.Volume)})}
	},
}

func errorOf[T any](_ T, err error) []error { return []error{err} }

// storedFiles reads the files of each resource, and returns the results by its name.
func storedFiles(resources []control.Resource) map[string]filesOfResource {
	found := make(chan filesOfResource, len(resources))
	go func() {
		files := statefile.Usual().Find("", func(r *statefile.Row) bool { return checks[r] != nil })
		for i := range resources {
			saved, damaged := rescued.Summaries(statefile.Resyncs.Path(folders.VarLib, resources[i].Name))
			of := filesOfResource{damaged: append(refusals(&resources[i], files), damaged...), rescued: saved}
			if home, _ := farcopy.ReadDestination(resources[i].Name); home != nil { // A damaged file is among the refusals.
				of.snapshots = home.Damaged
			}
			of.repositories, _ = farcopy.ReadFindings(resources[i].Name) // So is this one.
			of.pendingSetup = pendingSetupOf(resources[i].Name)
			found <- of
		}
	}()
	all, late := map[string]filesOfResource{}, time.After(fileTimeout)
	for i := range resources {
		select {
		case all[resources[i].Name] = <-found:
		case <-late:
			return all
		}
	}
	return all
}

// refreshInventories looks for vanished backups. A node without a disk often has no way to the repository.
func refreshInventories(resources []control.Resource) {
	const timeout = 8 * time.Second // A file system may hang.
	var names []string
	for _, r := range resources {
		if slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !d.Info.IntentionalDiskless }) {
			names = append(names, r.Name)
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		backup.RefreshInventories(names)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
	}
}

func pendingSetupOf(resource string) health.PendingSetup {
	isDue := func(row *statefile.Row) bool {
		_, err := os.Stat(row.Path(folders.VarLib, resource))
		return err == nil
	}
	return health.PendingSetup{LacksBackup: isDue(statefile.BackupDue) && farcopy.Read(resource) == nil, LacksMessages: isDue(statefile.MessagesDue) && !notifyfile.Exists()}
}

// refusals reads those of the files that a running resource would use, and returns the errors for the damaged ones.
func refusals(r *control.Resource, files []statefile.File) (errs []error) {
	for _, f := range files {
		isUsed := f.Resource == r.Name && f.Volume < 0
		for i := range r.Devices {
			d := &r.Devices[i]
			isUsed = isUsed || f.Minor == int(d.Minor) || f.Volume == int(d.Volume) && f.Resource == r.Name && f.Node == int(r.Opts.NodeID)
		}
		if isUsed {
			errs = append(errs, checks[f.Row](f)...)
		}
	}
	return stored.Refusals(errs...)
}

// strayFiles returns a note for each resource that has lasting files here, and is neither up nor configured.
func strayFiles(exists func(resource string) bool) (notes []string) {
	found := make(chan []statefile.File, 1)
	go func() {
		found <- statefile.Usual().Find("", func(r *statefile.Row) bool { return r.Root != statefile.Run && r.AtRename != statefile.Unmoved })
	}()
	paths := map[string][]string{}
	select {
	case files := <-found:
		for _, f := range files {
			if f.Resource != "" && !exists(f.Resource) {
				paths[f.Resource] = append(paths[f.Resource], f.Path)
			}
		}
	case <-time.After(fileTimeout):
	}
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		notes = append(notes, fmt.Sprintf("This node has no resource %s, and still has these files of it: %s. "+
			"If you have renamed it in the configuration, bring it up first. Otherwise remove them when you no longer need them.", name, strings.Join(paths[name], ", ")))
	}
	return notes
}
