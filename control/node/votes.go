package node

import (
	"errors"
	"os"

	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
)

// This file loads and stores the votes of a resource's volumes for the core.

// keepsVotes reports whether the node has a folder for votes.
func (n *Node) keepsVotes() bool { return n.cfg.VarLib != "" }

func (r *resource) voteFile(volume uint32) string {
	r.mu.Lock()
	node := r.opts.NodeID
	r.mu.Unlock()
	return votes.File(r.n.cfg.VarLib, r.name(), node, volume)
}

// loadVote returns the stored vote of a volume. A vote that cannot be read counts as lost.
func (r *resource) loadVote(volume uint32) []byte {
	if !r.n.keepsVotes() {
		return nil
	}
	r.voteMu.Lock()
	defer r.voteMu.Unlock()
	vote, err := votes.Load(r.voteFile(volume))
	r.hasVoteFile = r.hasVoteFile || vote != nil
	dropIfRefused(err)
	if err != nil {
		r.log.Error().EmbedObject(logbook.Note).Err(err).Uint32("volume", volume).
			Msg("the stored vote cannot be used. This node votes again as soon as most of the other voters have admitted it; connect it to them")
	}
	return vote
}

// dropIfRefused removes a damaged file of a vote, whose contents now count as lost. The node may have nothing to store
// in its place for a long time, and health would go on reporting the damage.
func dropIfRefused(err error) {
	if refusal, ok := errors.AsType[*stored.Error](err); ok {
		_ = os.Remove(refusal.Path) // The next store replaces a file that stays.
	}
}

// hasStoredVotes reports whether the resource has taken part in a record.
func (r *resource) hasStoredVotes() bool {
	r.voteMu.Lock()
	defer r.voteMu.Unlock()
	return r.hasVoteFile
}

// storeVote serves as engine.Config.StoreVote. A vote of an engine that has been replaced is dropped, because the
// next engine has already loaded the previous vote.
func (r *resource) storeVote(e *engine.Engine, x replication.StoreVote) {
	if x.Of != replication.OfVote {
		r.storeSideFile(e, x)
		return
	}
	r.voteMu.Lock()
	if r.currentEngine() != e || r.lifetime.Err() != nil {
		r.voteMu.Unlock()
		return
	}
	err := votes.Store(r.lifetime, r.voteFile(uint32(x.Vol)), x.Data)
	isNews := r.voteFails != (err != nil)
	r.voteFails = err != nil
	r.hasVoteFile = r.hasVoteFile || err == nil
	r.voteMu.Unlock()
	if isNews && err != nil && r.lifetime.Err() == nil {
		r.log.Error().EmbedObject(logbook.Shown).Err(err).Int("volume", x.Vol).
			Msg("the vote could not be stored, so this node does not count for quorum. Make the directory writable; urbd tries again every second")
	}
	// An error means that the engine has ended, and nobody waits for the answer.
	_, _ = e.Command(r.lifetime, &replication.Command{Kind: replication.CmdVoteStored, Vol: x.Vol, Unstored: err != nil})
}

// sideFiles has the files that lie beside a vote, which are the peers' high-water marks and the newest generation. It
// also has what the log says if one of them cannot be stored.
var sideFiles = [...]struct {
	beside   func(vote string) string
	unstored string
}{
	replication.OfHighWaterMarks: {votes.HighWaterFile,
		"what this node has seen of its peers could not be stored, so a restored snapshot may go unnoticed. Make the directory writable"},
	replication.OfGeneration: {votes.GenerationFile,
		"the newest generation could not be stored, so writes wait if their quorum needs this node. Make the directory writable; urbd tries again every second"},
}

// loadSideFile returns the contents of a file beside the vote of a volume, or nil.
func (r *resource) loadSideFile(volume uint32, of replication.VotePart) []byte {
	if !r.n.keepsVotes() {
		return nil
	}
	r.sideFilesMu.Lock()
	defer r.sideFilesMu.Unlock()
	marks, err := votes.LoadHighWater(sideFiles[of].beside(r.voteFile(volume)))
	dropIfRefused(err)
	if err != nil {
		r.log.Warn().EmbedObject(markOfDamage(err)).Err(err).Uint32("volume", volume).
			Msg("what this node had seen of its peers cannot be read. It learns that again when it is connected to them")
	}
	return marks
}

// markOfDamage makes a warning about a refused file a finding. The daemon replaces that file, so health would not see it.
func markOfDamage(err error) logbook.Mark {
	if stored.IsRefused(err) {
		return logbook.Finding.About(logbook.DamagedFile)
	}
	return logbook.Note
}

// storeSideFile is storeVote for a file beside the vote.
func (r *resource) storeSideFile(e *engine.Engine, x replication.StoreVote) {
	r.sideFilesMu.Lock()
	if r.currentEngine() != e || r.lifetime.Err() != nil {
		r.sideFilesMu.Unlock()
		return
	}
	err := votes.StoreHighWater(r.lifetime, sideFiles[x.Of].beside(r.voteFile(uint32(x.Vol))), x.Data)
	isNews := r.sideFileFails[x.Of] != (err != nil)
	r.sideFileFails[x.Of] = err != nil
	r.sideFilesMu.Unlock()
	if isNews && err != nil && r.lifetime.Err() == nil {
		r.log.Warn().Err(err).Int("volume", x.Vol).Msg(sideFiles[x.Of].unstored)
	}
	// An error means that the engine has ended, and nobody waits for the answer.
	_, _ = e.Command(r.lifetime, &replication.Command{Kind: replication.CmdVoteStored, Vol: x.Vol, Of: x.Of, Unstored: err != nil})
}

// awaitVoteStore waits for a call of storeVote that began before the resource was stopped. The call could
// otherwise overwrite a later vote of the daemon that takes over.
func (r *resource) awaitVoteStore() {
	r.voteMu.Lock()
	defer r.voteMu.Unlock()
}
