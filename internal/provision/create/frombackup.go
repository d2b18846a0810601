package create

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/backup/setup"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file is what "urbdadm init --from" adds to init: it opens and verifies a backup, checks that the new disks can
// hold it, and restores it into the new resource. It only reads the backup's destination, which may belong to a site
// that is still running. A member is a node of the new resource, with the facts that its agent has reported.

// A backupRestore is a BackupSource whose backup is open.
type backupRestore struct {
	*provision.BackupSource
	from      backup.Reader
	backup    model.Backup
	setup     setup.Setup
	inherited []config.Setting

	isUnfinished   bool   // An earlier run has begun to restore.
	whyNotAService string // Why the nodes do not get the service that the backup has.
}

// openBackup opens the backup, and reads what it holds beside the volumes.
func openBackup(spec *provision.Spec, members []*member, stderr io.Writer) (_ *backupRestore, err error) {
	s, word := &backupRestore{BackupSource: spec.From}, spec.From.Backup
	var last control.Restore
	for _, m := range members {
		// The newest record counts, because a node that was cut off may have missed the end of the restore.
		if m.Restore.Version > last.Version {
			last = m.Restore
		}
	}
	s.isUnfinished = last.IsUnfinished()
	if s.isUnfinished && word == "" {
		word = last.Backup
	}
	if s.from, err = s.Location.Open(context.Background(), word, stderr); err != nil {
		if word != s.Backup {
			err = fmt.Errorf("%w.\nAn earlier run has begun with that backup. Choose another one with --state", err)
		}
		return nil, err
	}
	s.backup = s.from.Backup()
	if err := errors.Join(s.checkVolumes(spec), s.readSetup(spec)); err != nil {
		s.from.Close()
		return nil, err
	}
	return s, nil
}

func (s *backupRestore) checkVolumes(spec *provision.Spec) error {
	if has, named := len(s.backup.Volumes), 1+len(spec.ExtraVolumes); has != named {
		return fmt.Errorf("the number of volumes is %d in the backup %s, and %d on the command line. Name each node with a disk once for each volume, as in alpha:/dev/sdb alpha:/dev/sdc",
			has, s.backup.Name(), named)
	}
	return nil
}

func (s *backupRestore) readSetup(spec *provision.Spec) error {
	if s.DataOnly {
		return nil
	}
	files, err := s.from.Attachments()
	if err == nil {
		s.setup, err = setup.Read(files)
	}
	if err != nil {
		return fmt.Errorf("what the backup %s holds beside its volumes cannot be used: %w. Add --data-only to do without it", s.backup.Name(), err)
	}
	s.inherited = inheritedSettings(s.setup.Resource, spec.Voters(), spec.Disks())
	return nil
}

// sectorOf returns the largest sector on which the data of a volume can be used, or 0 if that is not known.
func (s *backupRestore) sectorOf(v model.Volume, stderr io.Writer) uint32 {
	from, err := s.Location.Open(context.Background(), s.backup.Name(), stderr) // A failed read ends a reader on another machine.
	if err != nil {
		return 0
	}
	stored := restore.View(context.Background(), from)
	defer stored.Close()
	found, _, _ := signature.Read(stored.Volumes()[slices.IndexFunc(s.backup.Volumes, func(o model.Volume) bool { return o.Number == v.Number })], uint64(v.Size))
	return found.Sector
}

// prepareRestore gathers the facts that only the nodes or the backup's data can give.
func (p *plan) prepareRestore(stderr io.Writer) {
	s := p.restore
	for _, part := range p.parts() {
		if slices.ContainsFunc(part.members, func(m *member) bool { return m.Disk != nil && m.Disk.Sector > 512 }) {
			part.maxSector = s.sectorOf(part.stored, stderr)
		}
	}
	if s.setup.Service == nil {
		return
	}
	if slices.ContainsFunc(s.setup.Service.Mounts, func(m servicefile.Mount) bool { return setup.IsIncomplete(m.Options) }) {
		s.whyNotAService = "a backup holds no password. Put that in the place of " + shell.Blank
	}
	if p.spec.Voters() == 2 {
		s.whyNotAService = "two nodes need a third vote for it. Add a node or a witness with 'urbdadm apply'"
	}
	for _, m := range p.members {
		if _, err := m.ask(protocol.Request{Step: protocol.StepService, Restore: &protocol.RestoreRequest{Service: s.usableService(), DryRun: true}}); err != nil {
			s.whyNotAService = err.Error()
		}
	}
}

// usableService returns the backup's service, without a check command that could only fail.
func (s *backupRestore) usableService() *servicefile.Service {
	usable := *s.setup.Service
	if setup.IsIncomplete(usable.CheckCommand) {
		usable.CheckCommand = ""
	}
	return &usable
}

// checkStoredRoom refuses a disk that cannot take the backup's volume.
func (p *plan) checkStoredRoom(m *member) error {
	n, need := m.node, uint64(p.stored.Size)
	switch {
	case p.maxSector != 0 && m.Disk.Sector > p.maxSector:
		return fmt.Errorf("%s has sectors of %d bytes, and the data of the backup are made for sectors of at most %d bytes. Choose a disk with such sectors ('lsblk -o NAME,LOG-SEC' shows them)",
			n.Disk, m.Disk.Sector, p.maxSector)
	case p.usable(m) >= need:
		return nil
	}
	other := "choose another disk"
	if m.MetaDisk == nil && m.Disk.Size >= need && len(p.restore.backup.Volumes) == 1 {
		other = fmt.Sprintf("put the meta data on another device with --meta-disk %s:/dev/DEVICE", n.Name())
	}
	return fmt.Errorf("%s is too small for volume %d of the backup %s: %d KiB are missing. Make it larger, or %s", n.Disk, p.stored.Number, p.restore.backup.Name(), (p.growthFor(m, need)+1023)>>10, other)
}

// restores reports whether this run restores the backup. It never overwrites complete data.
func (p *plan) restores() bool { return p.source() != nil || p.restore.isUnfinished }

// showRestore prints what comes from the backup. Every handler and command is shown, because they will run as root.
func (p *plan) showRestore(w io.Writer) {
	s := p.restore
	if !p.restores() {
		fmt.Fprintf(w, "Nothing is restored. 'urbdadm restore' overwrites a resource that has data.\n")
		return
	}
	fmt.Fprintf(w, "\nThe resource gets the backup %s of %s, from %s. That folder is only read.\n", s.backup.Name(), s.backup.Resource, s.Location)
	if len(s.setup.Settings) == 0 && s.setup.Service == nil && s.setup.Schedule == nil && !s.DataOnly {
		fmt.Fprintln(w, "The backup holds no options, no service and no schedule.")
	}
	isHandler := func(o config.Setting) bool { return o.Option.Section == config.SectionHandlers }
	list := func(heading string, all []config.Setting, isListed func(config.Setting) bool) {
		var lines []string
		for _, o := range all {
			if isListed(o) && !slices.Contains(lines, printable(o.Statement())) {
				lines = append(lines, printable(o.Statement()))
			}
		}
		if len(lines) > 0 {
			fmt.Fprintf(w, "%s\n  %s\n", heading, strings.Join(lines, "\n  "))
		}
	}
	list("These options are taken over:", s.inherited, func(o config.Setting) bool { return !isHandler(o) })
	list("These HANDLERS are taken over, and will run as root. Make sure that they do nothing to the old site; --data-only leaves them out:", s.inherited, isHandler)
	list("These options belong to the old nodes, and are left out:", s.setup.Settings, func(o config.Setting) bool { return !hasSetting(s.inherited, o) && !isIncompleteHandler(o) })
	p.showWhatIsOff(w)
}

func (p *plan) showWhatIsOff(w io.Writer) {
	s, name := p.restore, p.spec.Resource
	if lacking := slices.DeleteFunc(slices.Clone(s.setup.Settings), func(o config.Setting) bool { return !isIncompleteHandler(o) }); len(lacking) > 0 {
		fmt.Fprintf(w, "These HANDLERS ARE LEFT OUT, because a backup holds no arguments that could be a password. Add them to the file on each node, "+
			"with their arguments in the place of %s, and run 'urbdadm adjust %s':\n", shell.Blank, name)
		for _, o := range lacking {
			fmt.Fprintf(w, "  %s\n", printable(o.Statement()))
		}
	}
	if stored := s.setup.Service; stored != nil && s.whyNotAService == "" && setup.IsIncomplete(stored.CheckCommand) {
		fmt.Fprintf(w, "The service stays off, and its CHECK IS LEFT OUT, because a backup holds no arguments that could be a password. "+
			"'urbdadm service %s resume' starts it without a check. To start it with one, put the real text in the place of each %s:\n  %s\n",
			name, shell.Blank, printable(service.CommandFor(stored, name)))
	} else if stored != nil && s.whyNotAService == "" {
		fmt.Fprintf(w, "The service stays off until 'urbdadm service %s resume'. To change it, start it with a command like its own:\n  %s\n", name, printable(service.CommandFor(stored, name)))
	} else if stored != nil {
		fmt.Fprintf(w, "The service is not set up here: %s.\nThis was its command:\n  %s\n", s.whyNotAService, printable(service.CommandFor(stored, name)))
	}
	if s.setup.Schedule != nil {
		schedule := *s.setup.Schedule
		schedule.Folder = s.Location.String()
		fmt.Fprintf(w, "The repeated backup stays off. If the old site is gone, this goes on in its folder. Otherwise name a new one:\n  %s\n", printable(schedule.Command(name)))
		if s.Location.Restic != "" {
			fmt.Fprintln(w, "Add --password-file and --env-file to it, as you did here.")
		}
	}
	if !slices.ContainsFunc(p.members, func(m *member) bool { return m.HasMessages }) {
		fmt.Fprintln(w, "The messages stay off, because a backup does not have their settings. 'urbdadm notify' sets them up.")
	}
}

// printable spells out the characters with which a text from a backup could hide a part of itself on a terminal.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if quoted := strconv.QuoteRune(r); strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(quoted[1 : len(quoted)-1])
		}
	}
	return b.String()
}

// verifyBackup reads the whole backup, so that no disk is overwritten with a damaged one.
func (p *plan) verifyBackup() error {
	s := p.restore
	if s == nil || !p.restores() {
		return nil
	}
	defer s.Progress("", 0, 0)
	if err := s.from.Check(context.Background(), func(done, total int64) { s.Progress("checking", done, total) }); err != nil {
		return fmt.Errorf("%s: %w. Choose another backup with --state", s.Location, err)
	}
	return nil
}

// finishRestore restores the backup into the resource, whose nodes are connected.
func (p *plan) finishRestore(std provision.Streams) error {
	ctx, s, name := context.Background(), p.restore, p.spec.Resource
	to, err := p.chooseRestorer(std.Err)
	switch {
	case err != nil:
		return err
	case !p.restores() && len(to.Last().Volumes) > 0:
		return errors.New("the resource was down, and its restore turns out to be unfinished. Repeat the command, which then plans to finish it")
	case p.source() == nil && len(to.Last().Volumes) == 0: // Somebody may have finished the restore while the question waited.
		fmt.Fprintf(std.Out, "\n%s is set up. 'urbdadm status %[1]s' shows its state.\n", name)
		return nil
	}
	for _, m := range p.members {
		if _, err := m.ask(protocol.Request{Step: protocol.StepRestore, Restore: &protocol.RestoreRequest{MarksSetupDue: true}}); err != nil {
			return err
		}
		if s.setup.Service != nil && s.whyNotAService == "" {
			if _, err := m.ask(protocol.Request{Step: protocol.StepService, Restore: &protocol.RestoreRequest{Service: s.usableService()}}); err != nil {
				return err
			}
		}
	}
	job := &restore.Job{Destination: s.Location, Selector: s.backup.Name(), To: to, Name: name, IsChecked: true, Progress: s.Progress, Stderr: std.Err}
	defer job.Close()
	job.Node, _ = os.Hostname() // It only says where the folder is.
	promotion := protocol.StepPrimary
	if p.source() != nil {
		promotion = protocol.StepPromote
	}
	// The restore counts as begun before the empty disks count as data.
	if err = job.Choose(ctx); err == nil {
		err = job.Announce(ctx)
	}
	if err == nil {
		_, err = to.member.ask(protocol.Request{Step: promotion, Zeroes: p.skipsResync()})
	}
	if err == nil {
		err = job.Open(ctx)
	}
	if err == nil {
		err = job.Write(ctx)
	}
	s.Progress("", 0, 0)
	if err != nil {
		return err
	}
	fmt.Fprintf(std.Out, "\n%s is set up, and has %s. %s is Primary.\n", name, job.What(), to.member.Name)
	p.showCopies(std.Out)
	p.showWhatIsOff(std.Out)
	return nil
}

// chooseRestorer returns the node that restores the backup: the Primary, or else one that can become it.
func (p *plan) chooseRestorer(stderr io.Writer) (best *restorer, _ error) {
	bestRank := -1
	for _, m := range p.members {
		r, err := m.ask(protocol.Request{Step: protocol.StepRestore, Restore: &protocol.RestoreRequest{}})
		if err != nil {
			return nil, err
		}
		rank := 0
		for _, isPreferred := range []bool{r.Restore.IsPrimary, m == p.source(), r.Restore.HasGoodDisks, m.isLocal} {
			rank *= 2
			if isPreferred {
				rank++
			}
		}
		if rank > bestRank {
			best, bestRank = &restorer{member: m}, rank
			best.Target = &remoteResource{member: m, last: r.Restore.Last}
		}
	}
	if !best.member.isLocal {
		return best, nil
	}
	var err error
	best.Target, err = restore.FindResource(p.spec.Resource, stderr)
	return best, err
}

// A restorer is the resource on one of its nodes.
type restorer struct {
	restore.Target
	member *member
}
