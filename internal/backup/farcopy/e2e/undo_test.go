package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// withService gives the site a service that mounts a file system on /srv/db, and runs on alpha.
func (s site) withService() {
	s.alpha.Sh(`truncate -s 12M /run/image; mkfs.ext4 -q /run/image
		systemctl start volume; dd if=/run/image of=/dev/drbd1 bs=1M conv=notrunc,fsync; systemctl stop volume
		urbdadm service demo --mount /srv/db`)
}

// expectFile demands the content of a file of the service, wherever that runs.
func (s site) expectFile(t testing.TB, want string) *servicelab.Machine {
	t.Helper()
	holder := s.cluster.AwaitService(demo)
	if got := strings.TrimSpace(holder.Sh("cat /srv/db/file")); got != want {
		t.Fatalf("the file has %q in place of %q", got, want)
	}
	return holder
}

//urbd:short
func TestSnapshotAndRollback(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta, gamma := s.alpha, s.beta, s.gamma
	for line, said := range map[string]string{
		"snapshot demo":                       "give a resource and a name",
		"snapshot demo 17 --to /srv/b":        "begin with a letter",
		"snapshot demo a":                     "no destination for snapshots yet",
		"snapshot demo a --list":              "takes only the resource",
		"snapshot other a":                    "no resource",
		"snapshot demo a --to /srv/below/two": "the parent folder /srv/below is missing",
		"rollback demo":                       "give a resource and a snapshot",
		"rollback demo a":                     "no destination for snapshots yet",
	} {
		refused(t, alpha, "urbdadm "+line, said)
	}

	t.Log("Without a service, and without a Primary. The folder is on one node, and the others find it.")
	before := fill(alpha, "1M")
	expect(t, beta.Sh("urbdadm snapshot demo bare --to /srv/own"), "in beta:/srv/own", "beta has read")
	fill(alpha, "4K")
	alpha.Sh("urbdadm secondary demo")
	refused(t, gamma, "urbdadm rollback demo bare </dev/null", "was not confirmed")
	expect(t, gamma.Sh("urbdadm rollback demo bare"), "on beta, which replicates them to all nodes", ". 4")
	expect(t, alpha.Sh("urbdadm primary demo; nbdcopy "+volume+" - | cksum"), before)
	expect(t, alpha.Sh(`urbdadm view --from demo --state bare -- sh -c 'nbdcopy "$URBD_VIEW" - | cksum'`), before)
	beta.Sh("mv /srv/own /srv/away")
	refused(t, alpha, "urbdadm snapshot demo lost", "is not there", "--anew")

	t.Log("The commands of the manual, on the node without a disk. The file is only in the page cache when the snapshot is asked for.")
	s.withService()
	commands, _ := manual(t, "Take a snapshot, and go back to it", 5)
	for i := range commands {
		commands[i] = strings.Replace(commands[i], "vault:/var/backups/demo", "far:/srv/backup", 1)
	}
	take, list, rollBack, undo, remove := commands[0], commands[1], commands[2], commands[3], commands[4]
	alpha.Sh("echo old >/srv/db/file")
	beta.Sh("cp -p /var/lib/urbd/places/demo.json /run/earlier.json")
	expect(t, gamma.Sh(take), "The earlier snapshots stay in beta:/srv/own")
	beta.Sh("cp -p /run/earlier.json /var/lib/urbd/places/demo.json") // beta has missed the change of the destination.
	refused(t, gamma, take, "has the name before-upgrade already")
	expect(t, beta.Sh(list), "before-upgrade", "whole")
	alpha.Sh("echo new >/srv/db/file")
	expect(t, gamma.Sh(rollBack), "Stop the service", "'"+undo+"' undoes that", "runs on alpha again")
	s.expectFile(t, "old")
	beta.Sh(undo)
	s.expectFile(t, "new")

	t.Log("The name stands for the place, and only its own command deletes a snapshot.")
	expect(t, beta.Sh("urbdadm backup demo --keep-last 1 --yes; urbdadm backup demo --unpin before-upgrade; urbdadm backup demo --list"),
		"stays until", "snapshot before-upgrade, whole")
	expect(t, gamma.Sh(remove), "is deleted")
	refused(t, gamma, remove, "has no snapshot")
	expect(t, beta.Sh("urbdadm backup demo --prune"), "States in the folder: 3.")
	expect(t, alpha.Sh("urbdadm service demo remove --yes; echo demo | urbdadm destroy demo"), "far:/srv/backup")
	s.cluster.Each(func(m *servicelab.Machine) { m.Sh("! ls /var/lib/urbd/places/*") })
}

// A rollback that is killed leaves no service on half a volume, and is repeated.
func TestKilledRollbackOfAService(t *testing.T) {
	needLongRun(t)
	const rollBack = "urbdadm rollback demo kept"
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta := s.alpha, s.beta
	s.withService()
	alpha.Sh("echo old >/srv/db/file; urbdadm snapshot demo kept --to far:/srv/backup; echo new >/srv/db/file")
	refused(t, alpha, "strace -f -o /dev/null -e trace=writev -e inject=writev:signal=KILL:when=1 "+rollBack)
	alpha.Await(demo, "a refusal", func(s servicefile.Status) bool { return strings.Contains(s.Blocker, "has only a part") })
	refused(t, beta, "urbdadm health demo", "urbdadm rollback demo before-rollback-NUMBER")
	refused(t, beta, "urbdadm snapshot demo half", "has only a part")
	refused(t, beta, "urbdadm snapshot demo kept --delete", "has not ended")
	expect(t, beta.Sh(rollBack), "are not kept", "The service of demo runs")
	s.expectFile(t, "old")
	beta.Sh("urbdadm rollback demo before-rollback-1")
	s.expectFile(t, "new")
}
