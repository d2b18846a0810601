package verbs

import (
	"path/filepath"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/internal/ondisk/verifies"
	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/scrub/rescued"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads the stored files of the resources, so that damage shows before a restart needs them.

// filePatience is how long that may take, because a file system may hang. The files that are not read by then are not judged.
const filePatience = 2 * time.Second

// The daemon alone knows the keys of these two, so only their checksums are looked at.
var (
	journalFile = stored.Kind{Limit: stored.LargeLimit, Next: "After a crash the daemon would have only the second copy to go by. Run 'urbd upgrade', which has the file written anew"}
	scrubFile   = stored.Kind{Next: "Run 'urbdadm scrub' for the resource, which has the file written anew"}
)

// filesOfResource is what the stored files of a resource add to its judgement.
type filesOfResource struct {
	damaged []error // The refusals.
	rescued []rescued.Summary
}

// storedFiles reads the files of each resource, and returns the results by its name.
func storedFiles(resources []control.Resource) map[string]filesOfResource {
	found := make(chan filesOfResource, len(resources))
	go func() {
		for i := range resources {
			saved, damaged := rescued.Summaries(rescued.Dir(scrubbed.Dir(folders.VarLib, resources[i].Name)))
			found <- filesOfResource{append(stored.Refusals(readFiles(&resources[i])...), damaged...), saved}
		}
	}()
	all, late := map[string]filesOfResource{}, time.After(filePatience)
	for i := range resources {
		select {
		case all[resources[i].Name] = <-found:
		case <-late:
			return all
		}
	}
	return all
}

func readFiles(r *control.Resource) []error {
	_, errVerifies := verifies.Load(verifies.File(folders.VarLib, r.Name))
	errs := []error{errVerifies, lasthandlers.Check(folders.Run, r.Name),
		journalFile.ReadPart(filepath.Join(folders.Run, "res", r.Name+".json"), &struct{}{}),
		scrubFile.ReadPart(filepath.Join(scrubbed.Dir(folders.VarLib, r.Name), scrubbed.RecordFile), &struct{}{})}
	for i := range r.Devices {
		d := &r.Devices[i]
		_, errSize := lastknown.Read(int(d.Minor), folders.VarLib)
		errs = append(errs, errSize, knowndisks.Open(folders.VarLib).Check(knowndisks.Volume{Resource: r.Name, NodeID: r.Opts.NodeID, Number: d.Volume}))
		errs = append(errs, votes.Check(votes.File(folders.VarLib, r.Name, r.Opts.NodeID, d.Volume))...)
	}
	return append(append(errs, servicefile.CheckRunFiles(r.Name)...), farcopy.CheckStatus(r.Name)...)
}
