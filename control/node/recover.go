package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/journal"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication"
)

// Recover rebuilds the resources of the previous daemon from its journal, and takes over their block
// devices, so that waiting I/O goes on. It returns when all resources are configured. The block
// devices of a Primary are served again a little later: when its peers have answered, or have failed
// to answer in time.
//
// After RecoverBatch it rebuilds the resources that are left.
func (n *Node) Recover(ctx context.Context) error {
	records, err := journal.ReadAll(statefile.Journal.Folder(n.cfg.RunDir), func(name string) bool { return n.find(name) == nil })
	all := n.loadRecords(records)
	if !n.isMidUpgrade.Swap(false) { // After RecoverBatch the running resources have files in use, and a planned shutdown leaves no stray ones.
		n.sweepFiles(records)
	}
	failed := n.rebuildAll(ctx, all)
	n.watchNamespaces()
	n.serveViews()
	return errors.Join(err, failed)
}

// loadRecords adds resources without an engine.
func (n *Node) loadRecords(records []journal.Record) (all []*resource) {
	for _, k := range records {
		if err := n.roots().FinishRename(k.Name); err != nil { // Its block devices wait, so the resource goes on.
			n.cfg.Log.Error().Str("resource", k.Name).Err(err).Msg("some files of the resource still have another name: take it down and up")
		}
		r := n.newResource(k.Name)
		r.load(k)
		r.noCrashSuspected = !n.cfg.Crashed
		r.isUnpublished.Store(true)
		r.claimHandoverFiles()
		n.mu.Lock()
		n.resources[k.Name] = r
		n.mu.Unlock()
		all = append(all, r)
	}
	return all
}

func (n *Node) rebuildAll(ctx context.Context, all []*resource) error {
	failed := make([]error, len(all))
	var rebuilding sync.WaitGroup
	for i, r := range all {
		rebuilding.Go(func() {
			failed[i] = r.lockAndRebuild(ctx)
			r.isUnpublished.Store(false)
			r.onStatesReported()
		})
	}
	rebuilding.Wait()
	n.publisher.kick()
	return errors.Join(failed...)
}

// sweepFiles removes the files in the run directory that belong to no resource in records.
func (n *Node) sweepFiles(records []journal.Record) {
	keep := map[string]bool{}
	for _, k := range records {
		keep[statefile.RequestJournal.Path(n.cfg.RunDir, k.Name)] = true
		keep[journal.Spare(statefile.Journal.Path(n.cfg.RunDir, k.Name))] = true
		for _, v := range k.Volumes {
			if v.Tag != 0 {
				keep[statefile.Udev.Path(n.cfg.RunDir, v.Minor)] = true
			}
		}
	}
	for _, row := range []*statefile.Row{statefile.Udev, statefile.Minor, statefile.RequestJournal} {
		files, _ := filepath.Glob(filepath.Join(row.Folder(n.cfg.RunDir), "*")) // Glob fails only for a malformed pattern.
		for _, f := range files {
			if !keep[f] {
				_ = os.Remove(f)
			}
		}
	}
	journal.RemoveDrafts(statefile.Journal.Folder(n.cfg.RunDir))
}

func (r *resource) lockAndRebuild(ctx context.Context) error {
	if err := r.lockAdmin(ctx); err != nil {
		return err
	}
	defer r.unlockAdmin()
	if err := r.rebuild(ctx); err != nil {
		return fmt.Errorf("resource %s: %w", r.name(), err)
	}
	return nil
}

// rebuild starts a new engine for a resource whose old one is dead, and configures it as the old one
// was. The caller holds the admin lock.
func (r *resource) rebuild(ctx context.Context) (err error) {
	early := r.noCrashSuspected
	back := make(chan struct{})
	r.mu.Lock()
	r.recovered, r.recoveryWaitsFor = back, ""
	r.mu.Unlock()
	defer func() {
		if err != nil {
			r.setRecoveryWaitsFor(err.Error())
		}
	}()
	if err := r.startEngine(); err != nil {
		return err
	}
	if err := r.reconfigure(ctx); err != nil {
		return err
	}
	for _, v := range r.volumeList() {
		r.attachAfterRestart(ctx, v)
		r.inheritChanges(ctx, v)
		if v.dev != nil && r.isPrimary() { // The size stays fixed until it is known whether the device can be resized.
			r.pinSize(v, true)
		}
	}
	if r.isPrimary() { // The core has to know this before it meets its peers.
		res := r.command(ctx, &replication.Command{Kind: replication.CmdResumePrimary, Exposed: r.exposures(), Unrecorded: r.predecessorKeptNoVotes})
		if !res.Succeeded() {
			return fmt.Errorf("resume: %v %v", res.Code, res.Info)
		}
	} else {
		r.inheritUsers(ctx)
	}
	r.predecessorKeptNoVotes = false
	for _, c := range r.connections() {
		if c.wanted {
			r.connect(ctx, c, genl.ConnectParms{})
		}
	}
	e := r.currentEngine()
	r.spawn(func() {
		defer r.reconcileSoon()
		defer close(back)
		r.resume(e, early)
	})
	return nil
}

// reconfigure gives a new engine the volumes, peers and options that administrators had configured.
func (r *resource) reconfigure(ctx context.Context) error {
	var cmds []*replication.Command
	for _, v := range r.volumeList() {
		cmds = append(cmds, &replication.Command{Kind: replication.CmdNewVolume, Vol: int(v.number), Client: v.conf.IntentionalDiskless,
			Vote: r.loadVote(v.number), HighWaterMarks: r.loadSideFile(v.number, replication.OfHighWaterMarks),
			Generation: r.loadSideFile(v.number, replication.OfGeneration), CacheTrusted: r.keptCache(v)})
	}
	if r.suspended {
		cmds = append(cmds, &replication.Command{Kind: replication.CmdSuspendIO})
	}
	for _, c := range r.connections() {
		cmds = append(cmds, &replication.Command{Kind: replication.CmdNewPeer, Peer: uint8(c.peer), Net: netConf(&c.net)})
		for vol, conf := range c.peerDeviceConfs {
			if r.volumeByNumber(int(vol)) != nil { // The volume may have been removed since.
				cmds = append(cmds, &replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: uint8(c.peer), Vol: int(vol), PeerDev: peerDeviceConf(&conf)})
			}
		}
	}
	for _, cmd := range cmds {
		if res := r.command(ctx, cmd); !res.Succeeded() {
			return fmt.Errorf("reconfigure: %v %v", res.Code, res.Info)
		}
	}
	return nil
}

// keptCache reports whether, when the previous engine ended, the data of a volume had lost no writes with a
// volatile disk cache. No power cut can have emptied the cache since, because the journal lasts only as long as the
// machine is up.
func (r *resource) keptCache(v *volume) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !slices.Contains(r.suspectCaches, int(v.number))
}

// busyDiskTimeout is how long the last I/O of a dead daemon may keep a backing device busy.
const busyDiskTimeout = 5 * time.Second

// attachAfterRestart attaches the backing device that the previous engine had. If that fails, the volume goes on
// Diskless. A disk that still has requests of the previous daemon in flight is reattached later, if the core could have
// detached it as hung.
func (r *resource) attachAfterRestart(ctx context.Context, v *volume) {
	r.mu.Lock()
	conf := v.disk
	r.mu.Unlock()
	if conf == nil {
		r.startReattach(v)
		return
	}
	end := time.Now().Add(busyDiskTimeout)
	for {
		res := r.attach(v, conf)
		if res.Succeeded() {
			return
		}
		if !isBusy(res) || time.Now().After(end) || !r.sleep(ctx, 50*time.Millisecond) { // No event tells when another process closes the disk.
			r.log.Error().Uint32("volume", v.number).Stringer("code", res.Code).Strs("info", res.Info).
				Msg("the backing device can't be had: going on Diskless")
			r.mu.Lock()
			v.disk = nil
			r.mu.Unlock()
			if isBusy(res) && conf.DiskTimeout == 0 && r.hasStoredVotes() {
				r.mu.Lock()
				v.reattach.noteHang(conf, sinceBoot())
				r.mu.Unlock()
				r.startReattach(v)
			}
			return
		}
	}
}

// exposures returns, by volume, the generation of the data that applications have seen. It prefers the request journal
// of the dead engine. For a volume that did not fit in there it uses the resource's journal, which may lag behind.
func (r *resource) exposures() map[int]replication.Shown {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := map[int]replication.Shown{}
	for _, v := range r.volumes {
		m[int(v.number)] = replication.Shown{UUID: v.exposed}
		if x, ok := r.journalledExposures[int(v.number)]; ok {
			m[int(v.number)] = x
		}
	}
	return m
}
