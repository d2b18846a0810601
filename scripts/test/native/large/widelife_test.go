package large

import (
	"fmt"
	"os/exec"
)

// These parts of BenchmarkWide time a volume's occasional operations, such as a snapshot, a growth and the resync after
// a crash.

// fill sets the resource up, and writes so many MiB that cannot be compressed. /srv/data keeps them.
func (s *survey) fill(mibs int) {
	s.alpha.Sh(fmt.Sprintf("openssl enc -aes-128-ctr -K 0 -iv 0 </dev/zero 2>/dev/null | head -c %dM >/srv/data", mibs))
	s.time("init, wait-sync", s.alpha, "urbdadm init demo "+onThree+"; urbdadm wait-sync demo")
	s.time("NBD: nbdcopy writes", s.alpha, "nbdcopy --flush /srv/data "+socketURI)
}

// change writes a pattern to one block of 4 KiB in each hundred of the first mibs.
func change(mibs, pattern int) string {
	return fmt.Sprintf("qemu-img bench -w -f raw -d 8 -s 4k -S 400k --pattern %d -c %d %s", pattern, mibs*1024/400, socketURI)
}

// undo times a first snapshot in a destination, the next one, and the rollback to the first.
func (s *survey) undo(mibs int, place string) {
	s.time("snapshot, first", s.alpha, "urbdadm snapshot demo one --to "+place)
	s.alpha.Sh(change(mibs, 7))
	s.time("snapshot of 1 % in blocks of 4 KiB", s.alpha, "urbdadm snapshot demo two")
	s.time("rollback of those", s.alpha, "urbdadm rollback demo one --yes")
}

func (s *survey) undoInAFolder(mibs int) {
	s.fill(mibs)
	s.undo(mibs, "gamma:/srv/backup")
}

// undoInS3 has MinIO on gamma as its store.
func (s *survey) undoInS3(mibs int) {
	minio, err := exec.LookPath("minio")
	if err != nil {
		s.b.Skip("MinIO is not in PATH. conda-forge has it as minio-server.")
	}
	gamma := s.all[2]
	gamma.Start("minio", gamma.Enter("env", "MINIO_ROOT_USER=KEY_ID", "MINIO_ROOT_PASSWORD=SECRET_KEY", "MINIO_UPDATE=off", "MINIO_BROWSER=off", "HOME=/srv",
		minio, "server", "--quiet", "--address", ":9000", "/srv/s3")...)
	s.fill(mibs)
	s.alpha.Put("/etc/password", "open-sesame\n")
	s.alpha.Put("/etc/keys", "AWS_ACCESS_KEY_ID=KEY_ID\nAWS_SECRET_ACCESS_KEY=SECRET_KEY\nRESTIC_CACHE_DIR=/srv/cache\n")
	s.alpha.Sh("until bash -c ': </dev/tcp/gamma/9000'; do sleep 0.1; done")
	const restic = "set -a; . /etc/keys; restic -q -r s3:http://gamma:9000/alone -p /etc/password "
	s.time("(restic alone: init, backup)", s.alpha, restic+"init; "+restic+"backup /srv/data")
	s.undo(mibs, "restic:s3:http://gamma:9000/bucket/demo --password-file /etc/password --env-file /etc/keys")
}

// growAndCrash has disks of diskMB, whose first mibs have data.
func (s *survey) growAndCrash(diskMB, mibs int) {
	s.fill(mibs)
	for _, m := range s.all[:2] {
		m.Disk(0).Grow(diskMB+256, 0)
	}
	s.time("apply: 256 MiB more", s.alpha, "urbdadm apply demo "+onThree+" --yes; urbdadm wait-sync demo")

	s.alpha.Sh("nbdcopy --flush /srv/data " + socketURI) // The blocks that were written last are unverified after a crash.
	s.alpha.CutPower()
	s.alpha.Boot()
	s.time("after a crash of the Primary: resync", s.alpha, "until urbdadm wait-connect demo; do sleep 0.1; done; urbdadm wait-sync demo")
	s.time("then learning", s.alpha, `until urbdadm health demo --json | tr -d ' \n' | grep -v counting | grep -q '"unlearnt-bytes":0'; do sleep 1; done`)
}
