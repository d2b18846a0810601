package agent

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/notify"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/statefile"
)

// This file handles the leftovers of a resource: the files that a node has of it apart from its disks. They matter when
// the resource is destroyed or renamed, or loses a volume or a node.
//
// Saved blocks are the old contents that a scrub or a resync has put aside before it overwrote them. Copies are files
// into which a command has written blocks for the user, as --copy-out does. The other leftovers are backups, including
// the far copy that is repeated at short intervals, and state files.

// leftovers lists this node's files with data of the resource. A copy that somebody has changed or replaced since it
// was made is the user's own, and is listed separately.
func (a *agent) leftovers() *protocol.Leftovers {
	name, roots := a.job.Resource, statefile.Usual()
	l := &protocol.Leftovers{Backups: roots.BackupFolders(name)}
	// The error is dropped, because "urbdadm health" already reports a damaged settings file.
	if h, _, _ := farcopy.DestinationOf(name); h != nil && h.Location != "" && !slices.Contains(l.Backups, h.Location) {
		l.Backups = append(l.Backups, h.Location)
	}
	for _, f := range roots.SavedBlocks(name) {
		l.Blocks = append(l.Blocks, f.Path)
	}
	for _, c := range roots.Copies(name) {
		if c.IsAsMade {
			l.Blocks = append(l.Blocks, c.Path)
		} else {
			l.Changed = append(l.Changed, c.Path)
		}
	}
	return l
}

// eraseBlocks wipes the saved blocks, or sets them aside and returns where they are.
func (a *agent) eraseBlocks(wipe bool) (*protocol.Leftovers, error) {
	if wipe {
		return nil, statefile.Usual().Wipe(a.job.Resource)
	}
	paths, err := statefile.Usual().SetBlocksAside(a.job.Resource)
	return &protocol.Leftovers{Blocks: paths}, err
}

// followRename takes over the state files of a resource that was renamed in the configuration, and has not been up
// since. If the former name has a minor that h lacks, that resource still exists, and keeps its files.
func (a *agent) followRename(former string, h *protocol.Host) error {
	for _, minor := range knowndisks.Open(folders.VarLib).Minors(former) {
		if !slices.ContainsFunc(h.Volumes, func(v protocol.Volume) bool { return v.Minor == int(minor) }) {
			return nil
		}
	}
	return statefile.Roots{statefile.VarLib: folders.VarLib}.Rename(former, a.job.Resource, nil)
}

// forgetFormerVolumes removes the files of the volumes that neither the configuration nor the daemon has any more.
func (a *agent) forgetFormerVolumes() error {
	d, err := a.definition()
	if err != nil {
		return err
	}
	r, err := a.state()
	if err != nil || r == nil {
		return err
	}
	var volumes []int
	for _, v := range cmp.Or(d.Host(a.survey.Name), &protocol.Host{}).Volumes {
		volumes = append(volumes, v.Number)
	}
	for i := range r.Devices {
		volumes = append(volumes, int(r.Devices[i].Volume))
	}
	return statefile.Usual().ForgetVolumesBut(a.job.Resource, volumes)
}

// removeNotifySettings removes the settings of "urbdadm notify" from a machine that leaves its last resource, because
// their URL may have a token.
func (a *agent) removeNotifySettings() (notes []string, _ error) {
	if a.confinement != nil || !notifyfile.Exists() { // An agent that is confined to one resource leaves the machine's settings alone.
		return nil, nil
	}
	conf, err := loadConfig()
	if err != nil {
		return nil, err
	}
	running, _ := daemonResources("") // Without a daemon nothing runs.
	if slices.ContainsFunc(conf.List, func(r *config.Resource) bool { return r.Name != a.job.Resource }) ||
		slices.ContainsFunc(running, func(r control.Resource) bool { return r.Name != a.job.Resource }) {
		return nil, nil
	}
	return []string{a.survey.Name + " has no resource left, and sends no more messages."}, notify.RemoveHere()
}
