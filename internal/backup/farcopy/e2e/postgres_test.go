package e2e

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// asPostgres returns a script that runs another one as the user postgres. That one must not have single quotes.
func asPostgres(t testing.TB, script string) string {
	return fmt.Sprintf(`setpriv --reuid postgres --regid postgres --clear-groups env PGDATA=/srv/db/main PGHOST=/run/postgresql \
		PATH=/usr/lib/postgresql/%s/bin:/usr/bin:/bin sh -ec 'cd /; %s'`, servicelab.PostgresVersion(t), script)
}

const (
	startServer = `pg_ctl --wait --timeout=80 --log=/run/postgresql/log start -o "-c listen_addresses= -c shared_buffers=4MB -c dynamic_shared_memory_type=sysv ` +
		`-c max_wal_size=16MB -c min_wal_size=4MB -c recovery_init_sync_method=syncfs -c jit=off"; `
	countCommits = `psql -XAtc "select count(*) from pgbench_history"`
	// Each transaction of pgbench adds the same amount in four tables.
	countSums = `psql -XAtc "select count(distinct s) from (select sum(abalance) s from pgbench_accounts union all select sum(tbalance) from pgbench_tellers ` +
		`union all select sum(bbalance) from pgbench_branches union all select sum(delta) from pgbench_history) sums"`
)

// The backup that is restored is the last of several, so it consists of changes that were noted under the load.
func TestPostgresRecovers(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 192})
	alpha, far := s.alpha, s.far
	number := func(m *servicelab.Machine, query string) int {
		t.Helper()
		n, err := strconv.Atoi(strings.TrimSpace(m.Sh(asPostgres(t, query))))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	alpha.Sh("mkdir /srv/db; install -d -o postgres /srv/db/main; " +
		asPostgres(t, "initdb --no-sync --no-locale --data-checksums --wal-segsize=1; "+startServer+"pgbench -iq; pg_ctl stop"))
	// The stand-in for the device has no page cache, so mkfs would replicate each of its 50,000 small writes on its own.
	alpha.Sh(`systemctl start volume; truncate -r /dev/drbd1 /srv/db.img; mkfs.ext4 -q -d /srv/db /srv/db.img
		dd if=/srv/db.img of=/dev/drbd1 bs=1M conv=notrunc,sparse,fsync; rm /srv/db.img; mount /dev/drbd1 /srv/db`)
	alpha.Sh(asPostgres(t, startServer))
	load := alpha.Start("pgbench", alpha.Enter("sh", "-c", asPostgres(t, "exec pgbench --no-vacuum --client=4 --time=600"))...)

	confirmed := 0
	for range 3 {
		enough := confirmed + 300
		lab.Eventually(t, timeout, "more commits", func() error {
			if confirmed = number(alpha, countCommits); confirmed < enough {
				return errors.New(load.Log())
			}
			return nil
		})
		s.beta.Sh("urbdadm backup demo far:/srv/backup")
	}
	if !load.Running() {
		t.Fatalf("pgbench has ended: %s", load.Log())
	}
	alpha.Sh(asPostgres(t, "pg_ctl --mode=immediate stop") + "; umount /srv/db; systemctl stop volume")
	load.Wait(timeout)

	s.restoreNewest()
	far.Sh("mkdir /srv/db; mount /srv/restored.img /srv/db; rm /srv/db/main/postmaster.pid") // Its process id means something else here.
	expect(t, far.Sh(asPostgres(t, startServer+"cat /run/postgresql/log")), "automatic recovery in progress", "redo done")
	restored := number(far, countCommits)
	if sums := number(far, countSums); restored < confirmed || sums != 1 {
		t.Errorf("%d commits are restored of %d that were confirmed before the backup, and the tables have %d different sums", restored, confirmed, sums)
	}
	far.Sh(asPostgres(t, "pg_amcheck --install-missing --heapallindexed --parent-check postgres; pg_ctl stop"))
	expect(t, far.Sh(asPostgres(t, "pg_checksums --check")), "Bad checksums:  0")
	far.Sh("umount /srv/db; e2fsck -fn /srv/restored.img")
	t.Logf("%d commits are restored, and %d were confirmed before the last backup", restored, confirmed)
}
