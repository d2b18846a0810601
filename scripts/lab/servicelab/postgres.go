package servicelab

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// postgresDir returns the folder of the newest PostgreSQL of this machine, such as /usr/lib/postgresql/15.
func postgresDir(t testing.TB) string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		t.Fatal("PostgreSQL is not installed; run scripts/deps")
	}
	return filepath.Dir(filepath.Dir(found[len(found)-1]))
}

// PostgresVersion is the major version of that PostgreSQL.
func PostgresVersion(t testing.TB) string { return filepath.Base(postgresDir(t)) }

// PostgresUnit is Debian's unit of the server.
func PostgresUnit(t testing.TB) string {
	return "postgresql@" + PostgresVersion(t) + "-main"
}

// ConfigurePostgres gives a machine the configuration of a server whose data are in /srv/db, and which listens at ip only.
func (m *Machine) ConfigurePostgres(ip string) {
	dir := "/etc/postgresql/" + PostgresVersion(m.t) + "/main/"
	m.Put(dir+"pg_hba.conf", "local all all trust\nhost all all all trust\n")
	m.Put(dir+"pg_ident.conf", "")
	m.Put(dir+"postgresql.conf", fmt.Sprintf(`data_directory = '/srv/db/main'
hba_file = '%spg_hba.conf'
ident_file = '%[1]spg_ident.conf'
external_pid_file = '/run/postgresql/%s-main.pid'
unix_socket_directories = '/run/postgresql'
listen_addresses = '%s'
port = 5432
cluster_name = '%s'
shared_buffers = 8MB
dynamic_shared_memory_type = sysv
recovery_init_sync_method = syncfs
max_wal_size = 16MB
min_wal_size = 4MB
autovacuum = off
jit = off
`, dir, PostgresVersion(m.t), ip, m.Name))
	m.Shell("install -d -o postgres /var/log/postgresql; chown -R postgres /etc/postgresql")
}

// InitDatabase makes a database with an empty table in dir/main.
func (m *Machine) InitDatabase(dir string) {
	m.t.Helper()
	m.Sh(fmt.Sprintf(`install -d -o postgres %[2]s/main
		setpriv --reuid postgres --regid postgres --clear-groups sh -ec 'cd /; %[1]s/bin/initdb --no-sync --no-locale --wal-segsize=1 -D %[2]s/main
			echo "create table commits (id bigint primary key)" | %[1]s/bin/postgres --single -F -D %[2]s/main postgres'`, postgresDir(m.t), dir))
}

// MakeDatabase makes a file system with such a database on a block device.
func (m *Machine) MakeDatabase(device string) {
	m.t.Helper()
	m.InitDatabase("/run/new")
	m.Sh("mkfs.ext4 -q -E nodiscard,assume_storage_prezeroed=1 -d /run/new " + device + "; rm -r /run/new")
}

// commit is one that a server has confirmed.
type commit struct {
	id              int64
	server          string // The machine, and when its server was started.
	sent, confirmed time.Time
	byAddress       bool
}

// Clients insert rows for as long as a test runs. One of them goes through the service's address, from outside all
// machines. Each machine also has one that uses the local socket, and so reaches a server that is cut off.
type Clients struct {
	t       testing.TB
	psql    string
	ip      string
	lastID  atomic.Int64
	stop    chan struct{}
	running sync.WaitGroup

	mu      sync.Mutex
	commits []commit
}

// StartClients starts the clients. The lab's switch needs an address in the network of ip.
func StartClients(all Machines, ip string) *Clients {
	t := all[0].t
	c := &Clients{t: t, psql: postgresDir(t) + "/bin/psql", ip: ip, stop: make(chan struct{})}
	c.keep(func() string { return ip })
	for _, m := range all {
		c.keep(m.postgresSocketDir)
	}
	t.Cleanup(c.end)
	return c
}

// postgresSocketDir returns "" while the machine has no server.
func (m *Machine) postgresSocketDir() string {
	if _, err := os.Stat(m.Path("/run/postgresql/.s.PGSQL.5432")); err != nil {
		return ""
	}
	return m.Path("/run/postgresql")
}

func (c *Clients) end() {
	select {
	case <-c.stop:
	default:
		close(c.stop)
	}
	c.running.Wait()
}

// pause keeps the clients from using up an emulated CPU. It reports whether they go on.
func (c *Clients) pause(d time.Duration) bool {
	if lab.InGuest() {
		d *= 5
	}
	select {
	case <-c.stop:
		return false
	case <-time.After(d):
		return true
	}
}

func (c *Clients) keep(host func() string) {
	c.running.Go(func() {
		for c.pause(300 * time.Millisecond) {
			if h := host(); h != "" {
				c.session(h)
			}
		}
	})
}

func (c *Clients) command(host string, args ...string) *exec.Cmd {
	psql := exec.Command(c.psql, append([]string{"-XqAt", "-v", "ON_ERROR_STOP=1", "-U", "postgres", "-h", host}, args...)...)
	psql.Env = []string{"PGCONNECT_TIMEOUT=3", "PGSSLMODE=disable", "PGGSSENCMODE=disable"}
	return psql
}

// session inserts rows until the server fails, or is silent for too long. psql prints a result only when its
// transaction has been committed.
func (c *Clients) session(host string) {
	psql := c.command(host)
	in, _ := psql.StdinPipe() // These fail only after the start.
	out, _ := psql.StdoutPipe()
	if err := psql.Start(); err != nil {
		c.t.Errorf("psql: %v", err)
		return
	}
	kill := func() { _ = psql.Process.Kill() } // It may have ended.
	defer func() { kill(); _ = psql.Wait() }()
	for answers := bufio.NewScanner(out); c.pause(50 * time.Millisecond); {
		row := commit{id: c.lastID.Add(1), sent: time.Now(), byAddress: host == c.ip}
		limit := time.AfterFunc(8*time.Second, kill)
		fmt.Fprintf(in, "insert into commits values (%d); select current_setting('cluster_name') || ' ' || pg_postmaster_start_time();\n", row.id)
		isConfirmed := answers.Scan()
		limit.Stop()
		if !isConfirmed {
			return
		}
		row.server, row.confirmed = answers.Text(), time.Now()
		c.mu.Lock()
		c.commits = append(c.commits, row)
		c.mu.Unlock()
	}
}

// AwaitCommit waits for a commit that is sent through the address from now on, and returns the server that has confirmed it.
func (c *Clients) AwaitCommit() (server string) {
	c.t.Helper()
	from := time.Now()
	lab.Eventually(c.t, timeout, "a commit through the address", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		for i := len(c.commits) - 1; i >= 0 && c.commits[i].confirmed.After(from); i-- {
			if row := c.commits[i]; row.byAddress && row.sent.After(from) {
				server = row.server
				return nil
			}
		}
		return fmt.Errorf("none among %d", len(c.commits))
	})
	return server
}

// Check ends the clients. It fails the test if a confirmed commit is missing, or if a server has confirmed a commit that
// was sent after a later server had confirmed one.
func (c *Clients) Check() {
	c.t.Helper()
	c.end()
	text, err := c.command(c.ip, "-c", "select id from commits").CombinedOutput()
	if err != nil {
		c.t.Fatalf("psql: %v: %s", err, text)
	}
	stored := map[int64]bool{}
	for line := range strings.FieldsSeq(string(text)) {
		id, _ := strconv.ParseInt(line, 10, 64)
		stored[id] = true
	}
	firstOf := map[string]time.Time{}
	for _, row := range c.commits {
		if !stored[row.id] {
			c.t.Errorf("commit %d is lost, although %s has confirmed it", row.id, row.server)
		}
		if _, isKnown := firstOf[row.server]; !isKnown {
			firstOf[row.server] = row.confirmed
		}
		for other, first := range firstOf {
			if first.After(firstOf[row.server]) && row.sent.After(first) {
				c.t.Errorf("%s has confirmed commit %d while %s was serving", row.server, row.id, other)
			}
		}
	}
	c.t.Logf("%d servers have confirmed %d commits, one after the other", len(firstOf), len(c.commits))
}
