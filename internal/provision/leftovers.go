package provision

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
)

// This file is about the data of a resource that a node has outside its disks.

// leftovers are the paths of those data.
type leftovers struct {
	Blocks  []string `json:"Blocks"`  // destroy --wipe overwrites and removes these.
	Changed []string `json:"Changed"` // A command has written blocks there, and somebody has changed or replaced the file since.
	Backups []string `json:"Backups"` // Folders of backups, which belong to the user.
}

func (a *agent) leftovers() *leftovers {
	name, roots := a.job.Resource, kept.Usual()
	l := &leftovers{Backups: roots.BackupFolders(name)}
	if h, _, _ := farcopy.HomeOf(name); h != nil && h.Place != "" && !slices.Contains(l.Backups, h.Place) { // health tells of a damaged file.
		l.Backups = append(l.Backups, h.Place)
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
func (a *agent) eraseBlocks(wipe bool) (*leftovers, error) {
	if wipe {
		return nil, kept.Usual().Wipe(a.job.Resource)
	}
	paths, err := kept.Usual().SetBlocksAside(a.job.Resource)
	return &leftovers{Blocks: paths}, err
}

// followRename fetches the files of a resource that has not been up since it got its name in the configuration. They stay
// if the former name has other volumes too.
func (a *agent) followRename(former string, h *host) error {
	for _, minor := range knowndisks.Open(folders.VarLib).Minors(former) {
		if !slices.ContainsFunc(h.Volumes, func(v volume) bool { return v.Minor == int(minor) }) {
			return nil
		}
	}
	return kept.Roots{kept.VarLib: folders.VarLib}.Rename(former, a.job.Resource, nil)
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
	for _, v := range cmp.Or(d.host(a.survey.Name), &host{}).Volumes {
		volumes = append(volumes, v.Number)
	}
	for i := range r.Devices {
		volumes = append(volumes, int(r.Devices[i].Volume))
	}
	return kept.Usual().ForgetVolumesBut(a.job.Resource, volumes)
}

// showPlan says what destroy would do with them. l is nil for a node that cannot tell.
func (l *leftovers) showPlan(w io.Writer, wipe bool) {
	for _, path := range l.Blocks {
		if wipe {
			fmt.Fprintf(w, "  Overwrite and remove the saved blocks in %s.\n", path)
		} else {
			fmt.Fprintf(w, "  Keep the saved blocks in %s.\n", path)
		}
	}
	for _, path := range l.Changed {
		fmt.Fprintf(w, "  Keep %s, which has changed since urbd wrote blocks of the volume to it.\n", path)
	}
	for _, place := range l.Backups {
		fmt.Fprintf(w, "  Keep the backups in %s.\n", place)
		if strings.HasPrefix(place, farcopy.ResticPrefix) {
			fmt.Fprintln(w, "  Erase the password and the keys that this node has for them. WITHOUT A COPY OF THE PASSWORD THEY ARE LOST.")
		}
	}
}

// showLeft names what a node still has. l may be nil.
func (l *leftovers) showLeft(w io.Writer, node string) {
	if l == nil {
		return
	}
	for _, path := range slices.Concat(l.Blocks, l.Changed) {
		fmt.Fprintf(w, "%s still has blocks of the volume in %s. Delete them when you no longer need them.\n", node, path)
	}
	for _, place := range l.Backups {
		fmt.Fprintf(w, "The backups that %s has made in %s stay.\n", node, place)
	}
}
