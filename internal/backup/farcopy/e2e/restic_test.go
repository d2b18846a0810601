package e2e

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// resticCommands returns the commands of the manual for another repository.
func resticCommands(t testing.TB, repository string) (setUp, startAnew string) {
	commands, _ := manual(t, "Encrypt a backup, or keep it in a cloud", 2)
	own := strings.NewReplacer("s3:https://s3.example.org/bucket/demo", repository, "/root/", "/etc/", "vault:/dev/sdb", "far:/dev/sdb")
	return own.Replace(commands[0]), own.Replace(commands[1])
}

// The repository is on far, behind SFTP.
func TestScheduleToRestic(t *testing.T) {
	needLongRun(t)
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta, gamma, far := s.alpha, s.beta, s.gamma, s.far
	far.Sh(`echo Subsystem sftp internal-sftp >>/etc/ssh/sshd_config; systemctl restart ssh`)
	if err := os.CopyFS(far.Path("/srv/repo"), os.DirFS("../../restic/e2e/testdata/empty")); err != nil {
		t.Fatal(err)
	}
	for _, m := range []*servicelab.Machine{gamma, far} {
		m.Put("/etc/password", "open-sesame\n")
		m.Put("/etc/keys", "RESTIC_CACHE_DIR=/srv/cache\n")
	}
	want := fill(alpha, "1M")
	setUp, startAnew := resticCommands(t, "sftp:far:/srv/repo")
	expect(t, gamma.Sh(setUp), "LOST PASSWORD", "is set up")
	awaitHealth(t, beta, "ok: backup:")
	expect(t, alpha.Sh("urbdadm backup demo --list"), "beta", "whole")
	beta.Sh("! grep -rs open-sesame /etc/urbd.d /run/urbd /run/log")

	t.Log("apply gives the keys to a node that lacks the schedule.")
	gamma.Sh("systemctl stop urbd-backup@demo; rm /var/lib/urbd/places/demo.json /etc/urbd.d/demo.backup.json")
	expect(t, alpha.Sh("urbdadm apply demo alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb"), "gamma has got the repeated backup")
	gamma.Sh("urbdadm backup demo --list")

	t.Log("The site is lost, and far starts anew.")
	s.cluster.Each((*servicelab.Machine).CutPower)
	expect(t, far.Sh(startAnew), "is set up, and has the backup")
	expect(t, far.Sh("nbdcopy "+volume+" - | cksum"), want)
}

var seaweed = flag.String("weed", "", "the program weed of SeaweedFS, which TestPostgresInS3 runs as its store")

// PostgreSQL is a service with a backup in S3. It loses a table and gets it back, and then outlives both servers.
func TestPostgresInS3(t *testing.T) {
	if *seaweed == "" {
		t.Skip("run: make long JOB=backup-s3")
	}
	s := newSite(t, lab.Options{DiskMB: 128})
	alpha, far := s.alpha, s.far
	far.Put("/etc/s3.json", `{"identities":[{"name":"urbd","credentials":[{"accessKey":"id","secretKey":"secret"}],"actions":["Admin","Read","Write","List"]}]}`)
	far.Sh("mkdir /srv/s3")
	far.Start("weed", far.Enter(*seaweed, "server", "-dir=/srv/s3", "-ip="+far.Addr, "-s3", "-s3.config=/etc/s3.json", "-master.volumeSizeLimitMB=64", "-volume.max=20")...)
	for _, m := range append(slices.Clone(s.cluster), far) {
		m.Put("/etc/password", "open-sesame\n")
		m.Put("/etc/keys", "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\nRESTIC_CACHE_DIR=/srv/cache\n")
		m.ConfigurePostgres("")
	}
	alpha.Sh("truncate -s 120M /run/image")
	alpha.MakeDatabase("/run/image")
	alpha.Sh("systemctl start volume; dd if=/run/image of=/dev/drbd1 bs=1M conv=sparse,notrunc,fsync; rm /run/image; systemctl stop volume")
	alpha.Sh("urbdadm service demo --mount /srv/db --unit " + servicelab.PostgresUnit(t))
	query := func(on servicelab.Machines, sql string) string {
		text, _ := on.AwaitService(demo).TrySh(asPostgres(t, `psql -XAtc "`+sql+`"`))
		return text
	}
	query(s.cluster, "insert into commits values (4711)")

	setUp, startAnew := resticCommands(t, "s3:http://far:8333/bucket/demo")
	lab.Eventually(t, timeout, "the store", func() error {
		_, err := far.Try(far.Enter("bash", "-c", ": </dev/tcp/far/8333")...)
		return err
	})
	alpha.Sh(setUp)
	alpha.Sh("urbdadm snapshot demo before-upgrade")
	query(s.cluster, "drop table commits")
	alpha.Sh("urbdadm rollback demo before-upgrade")
	expect(t, query(s.cluster, "select * from commits"), "4711")
	alpha.Sh("urbdadm rollback demo before-rollback-1")
	expect(t, query(s.cluster, "select * from commits"), "does not exist")

	s.cluster.Each((*servicelab.Machine).CutPower)
	far.Sh(startAnew + " --state before-upgrade")
	far.Sh("urbdadm service demo resume")
	expect(t, query(servicelab.Machines{far}, "select * from commits"), "4711")
	far.Sh("set -a; . /etc/keys; restic -r s3:http://far:8333/bucket/demo -p /etc/password --no-lock check --read-data; ! grep -rq PG_VERSION /srv/s3")
}

// The repository is a folder on the node where the first snapshot is typed.
func TestSnapshotsInARepositoryOfANode(t *testing.T) {
	needLongRun(t)
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta, gamma := s.alpha, s.beta, s.gamma
	gamma.Sh(`echo Subsystem sftp internal-sftp >>/etc/ssh/sshd_config; systemctl restart ssh`)
	if err := os.CopyFS(gamma.Path("/srv/repo"), os.DirFS("../../restic/e2e/testdata/empty")); err != nil {
		t.Fatal(err)
	}
	gamma.Put("/etc/password", "open-sesame\n")
	gamma.Put("/etc/keys", "RESTIC_CACHE_DIR=/srv/cache\n")
	want := fill(alpha, "1M")
	expect(t, gamma.Sh("urbdadm snapshot demo one --to restic:/srv/repo --password-file /etc/password --env-file /etc/keys"), "The repository is on gamma.")
	fill(alpha, "4K")
	beta.Sh("urbdadm rollback demo one")
	expect(t, alpha.Sh("nbdcopy "+volume+" - | cksum"), want)

	t.Log("The keys outlast a change of the place, and apply gives them to a node that lacks them.")
	gamma.Sh("urbdadm snapshot demo two --to far:/srv/backup")
	beta.Sh("rm /var/lib/urbd/places/demo.json")
	expect(t, alpha.Sh("urbdadm apply demo alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb"), "beta now knows the destination of the snapshots")
	expect(t, beta.Sh("urbdadm backup demo --list; urbdadm backup --list restic:/srv/repo"), "snapshot two", "snapshot one")
	gamma.Sh("urbdadm snapshot demo three --to restic:/srv/repo")
	expect(t, alpha.Sh("urbdadm destroy demo --dry-run"), "WITHOUT A COPY OF THE PASSWORD")
}
