package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/ondisk/votes"
)

// This file checks the folder of the votes for "health" and "doctor". The daemon has to do that, because those commands
// may run in another mount namespace.

// folderCheckTimeout is how long a check of the folder may take. Its file system may hang.
const folderCheckTimeout = 3 * time.Second

// folderChecks lets one check of the folder run at a time, so that a folder that hangs costs one thread.
type folderChecks struct {
	mu      sync.Mutex
	running *folderCheck
}

// folderCheck is one check of the folder. The fields below done are valid when done is closed.
type folderCheck struct {
	deadline time.Time
	done     chan struct{}

	unwritable, volatile string
	gone                 map[string]bool // The resources whose stored votes are no longer there.

	keysUnstored map[string]error // See writeBackKeys.
}

// checkVoteFolder begins a check of the folder, or returns the one that is under way.
func (n *Node) checkVoteFolder() *folderCheck {
	checks := &n.folderChecks
	checks.mu.Lock()
	defer checks.mu.Unlock()
	if checks.running != nil {
		return checks.running
	}
	check := &folderCheck{deadline: time.Now().Add(folderCheckTimeout), done: make(chan struct{}), gone: map[string]bool{}}
	checks.running = check
	go func() {
		folder := votes.Dir(n.cfg.VarLib, "")
		check.unwritable, check.volatile = machine.WhyUnwritable(folder), machine.WhyVolatile(folder)
		for _, r := range n.resourceList() {
			check.gone[r.name()] = r.hasLostVoteFiles()
		}
		check.keysUnstored = n.writeBackKeys()
		checks.mu.Lock()
		checks.running = nil
		checks.mu.Unlock()
		close(check.done)
	}()
	return check
}

// watchVoteFolder tells the peers of all resources whenever the folder begins or ceases to fail, until end is called.
func (n *Node) watchVoteFolder() (end func()) {
	ctx, end := context.WithCancel(context.Background())
	if n.keepsVotes() {
		check := func() string { return machine.WhyUnwritable(votes.Dir(n.cfg.VarLib, "")) }
		go n.keepKeysStored(ctx)
		go machine.WatchFolder(ctx, folderCheckTimeout, check, func(why string) {
			n.votesUnwritable.Store(why != "")
			for _, r := range n.resourceList() {
				r.announceVote()
			}
		})
	}
	return end
}

// hasLostVoteFiles reports whether the resource has had a stored vote, and its folder is now missing or has none.
func (r *resource) hasLostVoteFiles() bool {
	if !r.voteMu.TryLock() {
		return false // A vote is being stored, or the resource is being renamed.
	}
	had, dir := r.hasVoteFile, votes.Dir(r.n.cfg.VarLib, r.name())
	r.voteMu.Unlock()
	if !had {
		return false
	}
	files, err := os.ReadDir(dir)
	isVote := func(f fs.DirEntry) bool { return !votes.IsHighWater(f.Name()) }
	isEmpty := errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(files, isVote)
	return isEmpty && dir == votes.Dir(r.n.cfg.VarLib, r.name()) // It may have been renamed meanwhile.
}

// addVoteFacts adds the result of a check of the folder to resources that are being examined.
func (n *Node) addVoteFacts(check *folderCheck, all []control.Resource) {
	limit := time.NewTimer(time.Until(check.deadline))
	defer limit.Stop()
	select {
	case <-check.done:
	case <-limit.C:
	}
	for i := range all {
		f := &all[i].Facts
		f.VoteFolder = fitNetlink(n.cfg.VarLib)
		select {
		case <-check.done:
			f.VotesUnwritable, f.VotesVolatile, f.VotesGone = fitNetlink(check.unwritable), fitNetlink(check.volatile), check.gone[all[i].Name]
			if err := check.keysUnstored[all[i].Name]; err != nil {
				f.KeysUnstored = fitNetlink(err.Error())
			}
		default:
			f.VotesUnwritable = "its file system does not answer"
		}
	}
}

// ExamineVoteFolder returns the facts about the folder of the votes, for a node that has no resource to carry them.
func (n *Node) ExamineVoteFolder() genl.ResourceFacts {
	none := make([]control.Resource, 1)
	if n.keepsVotes() {
		n.addVoteFacts(n.checkVoteFolder(), none)
	}
	return none[0].Facts
}
