package slow

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// asPostgres begins a command of the database's user, in a script of runScript.
const asPostgres = "setpriv --reuid postgres --regid postgres --clear-groups"

// runScript runs a shell script in dir, with PostgreSQL's programs in its PATH.
func runScript(ctx context.Context, dir, script string, args ...any) (string, error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if len(found) == 0 {
		return "", errors.New("PostgreSQL is not installed; run scripts/deps")
	}
	script = fmt.Sprintf(script, args...)
	c := exec.CommandContext(ctx, "sh", "-ec", script)
	c.Dir = dir
	c.Env = append(os.Environ(), "PATH="+found[len(found)-1]+":"+os.Getenv("PATH"), "PGHOST="+dir, "PGUSER=postgres", "LC_ALL=C")
	out, err := c.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return string(out), nil
}

// workFolder makes a folder in which the database's user may make its socket.
func workFolder() (string, error) {
	dir, err := os.MkdirTemp("", "urbd-pgbench-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o777)
}

// MakeDatabase writes a sparse image of an ext4 with pgbench's tables, for Options.Database. A guest would take minutes for that.
func MakeDatabase(ctx context.Context, image string) error {
	dir, err := workFolder()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	_, err = runScript(ctx, dir, `
		%[1]s sh -ec '
			mkdir root
			initdb --no-sync --wal-segsize=1 -D root/db
			printf "%%s\n" "listen_addresses = '\'\''" "autovacuum = off" "jit = off" "dynamic_shared_memory_type = sysv" \
				"shared_buffers = 32MB" "full_page_writes = off" "min_wal_size = 3MB" >>root/db/postgresql.conf
			pg_ctl -w -D root/db -l log -o "-F -k $PWD" start
			trap "pg_ctl -w -D root/db stop" EXIT
			pgbench -i -I dt postgres
			psql -c "insert into pgbench_branches select b, 0 from generate_series(1, %[3]d) b" \
				-c "insert into pgbench_tellers select t, (t + 9) / 10, 0 from generate_series(1, 10 * %[3]d) t" \
				-c "insert into pgbench_accounts select a, 1 + a %% %[3]d, 0, '\'\'' from generate_series(1, %[4]d) a"
			pgbench -i -I vp postgres
			psql -c checkpoint
			pgbench --show-script tpcb-like 2>&1 | sed -e 1d -e "s/100000 \* :scale/%[4]d/" >root/script'
		rm -r root/db/base/[14] # Nobody needs the templates, or more than three segments of the log.
		ls -d root/db/pg_wal/0* | tail -n +4 | xargs rm -f
		mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0 -d root %[2]q 256M`, asPostgres, image, branches, accounts)
	return err
}

// The tables have few accounts, so that the image is small, and enough branches that clients seldom wait for a row.
const (
	branches = 32
	accounts = 10_000
)

// clients is how many connections pgbench has. The first transactions of each fill its caches, and do not count for the rate.
const (
	clients           = 4
	firstTransactions = 3
)

// pgbench runs pgbench's usual transaction.
func (p *player) pgbench(measured func(func() (float64, error)) error) error {
	dir, err := workFolder()
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	sh := func(script string, args ...any) (string, error) { return runScript(p.run.ctx, dir, script, args...) }
	if err := p.copyImage(p.run.Database); err != nil {
		return err
	}
	return p.OnDevice(func(device string) (err error) {
		if _, err := sh("mkdir mnt; mount %s mnt", device); err != nil {
			return err
		}
		defer func() {
			_, failed := runScript(context.WithoutCancel(p.run.ctx), dir, "%s pg_ctl -w -m immediate -D mnt/db stop || true; umount mnt", asPostgres)
			err = errors.Join(err, failed)
		}()
		pgbench := fmt.Sprint("pgbench -n -M prepared -f mnt/script -D scale=", branches)
		if _, err := sh(`%s pg_ctl -w -t 600 -D mnt/db -l log -o "-k $PWD" start
			cat mnt/db/base/5/1???? >/dev/null; %s -t 1 postgres # They read the tables and the catalog.
			sync -f mnt`, asPostgres, pgbench); err != nil {
			return err
		}
		length := fmt.Sprintf("-T %.0f", max(1, 2*p.run.Time.Seconds()))
		if p.run.MostOps > 0 {
			length = fmt.Sprint("-t ", firstTransactions+p.run.MostOps)
		}
		return measured(func() (float64, error) {
			log, err := sh("%s -l -c %d %s postgres >/dev/null; cat pgbench_log.*", pgbench, clients, length)
			if err != nil {
				return 0, err
			}
			return p.readPgbench(log)
		})
	})
}

// readPgbench returns the number of transactions in pgbench's log, and notes their rate.
func (p *player) readPgbench(log string) (ops float64, err error) {
	var counted float64
	var sum time.Duration
	for line := range strings.Lines(log) {
		var client, number, microseconds int64
		if _, err := fmt.Sscan(line, &client, &number, &microseconds); err != nil {
			return 0, fmt.Errorf("pgbench has logged %q: %w", line, err)
		}
		ops++
		if number > firstTransactions {
			counted, sum = counted+1, sum+time.Duration(microseconds)*time.Microsecond
		}
	}
	if counted == 0 {
		return 0, errors.New("pgbench has done too few transactions; give it a longer -slow-time")
	}
	p.ownRate = clients * counted / sum.Seconds()
	return ops, nil
}

// copyImage writes an image to the start of the volume, without its holes.
func (p *player) copyImage(path string) error {
	image, err := os.Open(path)
	if err != nil {
		return err
	}
	defer image.Close()
	b, err := pages(streamBytes)
	if err != nil {
		return err
	}
	defer unix.Munmap(b)
	for at := int64(0); ; at += streamBytes {
		if at, err = image.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return p.Volume.Flush()
		} else if err != nil {
			return err
		}
		at -= at % streamBytes
		if _, err := image.ReadAt(b, at); err != nil {
			return err
		}
		if err := p.Volume.Write(at, b, false); err != nil {
			return err
		}
	}
}
