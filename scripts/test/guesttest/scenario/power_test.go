package scenario

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
)

// guesttest runs these tests in many boots of one machine, whose disks have a volatile cache. It cuts the power while
// files are being written. URBD_POWER_LIFE counts the boots from 0, and URBD_POWER_LAST marks the last one, which has
// no power cut. The directory URBD_POWER_DIR outlasts all of them.

func TestPower_Ext4(t *testing.T) { powerLife(t, "ext4", 64) }
func TestPower_Xfs(t *testing.T)  { powerLife(t, "xfs", 320) }

// powerLife is one boot. It checks that everything fsynced in earlier boots is there, that the file system is clean,
// that the replicas are equal, and that no block fails its checksum. Then it writes until the power is cut.
func powerLife(t *testing.T, fs string, sizeMB int) {
	dir := os.Getenv("URBD_POWER_DIR")
	life, err := strconv.Atoi(os.Getenv("URBD_POWER_LIFE"))
	if err != nil {
		t.Fatalf("URBD_POWER_LIFE: %v: only guesttest runs this test, it cuts the power", err)
	}
	c := newCluster(t, resource{kind: lab.Virtio, sizeMB: sizeMB, kept: life > 0, sums: true, modules: []string{fs}})
	if life == 0 {
		c.up()
	} else {
		c.each(func(h *host) { h.adm("up", "r0") })
		c.settle()
	}
	h := c.both()[life/2%2] // each node dies as Primary, and takes over from a dead one
	h.adm("primary", "r0")
	dev := h.dev(0)
	mount := "mkdir -p /mnt; mount " + dev + " /mnt"
	if life == 0 {
		mount = "mkfs." + fs + " -q " + dev + "; " + mount
	}
	h.Shell(mount)
	w := &writer{dir: h.Root("/mnt"), ledger: filepath.Join(dir, "ledger")}
	w.check(t)
	if life > 0 {
		check := map[string]string{"ext4": "e2fsck -fn ", "xfs": "xfs_repair -n "}[fs]
		h.Shell("umount /mnt; " + check + dev)
		c.sameData()
		c.renewSums()
		h.adm("primary", "r0")
		h.Shell("mount " + dev + " /mnt")
	}
	if os.Getenv("URBD_POWER_LAST") != "" {
		h.Shell("umount /mnt")
		return
	}
	// Beside it what is never flushed, so that there is something to lose.
	h.Shell("truncate -s 16M /mnt/noise")
	h.StartFio("noise", lab.Fio{Target: "/mnt/noise", Depth: 8, Runtime: powerNoise, Extra: []string{"--rate=,4m", "--verify=0"}})
	if err := w.write(filepath.Join(dir, fmt.Sprintf("loaded-%d", life))); err != nil {
		t.Fatal(err)
	}
}

// renewSums has every block read, and fails the test if one has failed its checksum since this boot. The disks then
// store the checksums of all blocks, so that the next power cut meets some that writes must have invalidated.
func (c *cluster) renewSums() {
	c.t.Helper()
	lab.Eventually(c.t, 3*time.Minute, "a whole scrub", func() error { // The daemon may be running one of its own.
		o, err := c.a.Exec(3*time.Minute, "", program("urbdadm"), "scrub", "r0", "--restart")
		if err == nil && o.Status != 0 {
			err = fmt.Errorf("%+v", o)
		}
		return err
	})
	c.each(func(h *host) {
		h.adm("down", "r0")
		if found := lab.Mismatches(h.daemon.Log()); len(found) > 0 {
			c.t.Fatalf("%s: a false alarm after a loss of power: %s", h.Name, found[0].Line)
		}
	})
	c.each(func(h *host) { h.adm("up", "r0") })
	c.settle()
}

// writer writes files of many generations, each made durable and noted in a ledger,
// which is outside of the machine.
type writer struct {
	dir    string
	ledger string
}

const (
	powerNoise   = time.Minute // This is longer than any boot goes on afterwards.
	powerWriters = 4
	powerFiles   = 12        // of each writer
	powerSize    = 192 << 10 // at most, of a file
)

func powerFile(i int) string { return fmt.Sprintf("file%d", i) }

// content is what generation gen of a file holds: gen, the length, then noise.
func content(name string, gen uint64) []byte {
	h := fnv.New64a()
	h.Write([]byte(name))
	r := rand.New(rand.NewPCG(h.Sum64(), gen))
	b := binary.BigEndian.AppendUint64(nil, gen)
	n := 16 + r.IntN(powerSize)
	b = binary.BigEndian.AppendUint64(b, uint64(n))
	for len(b) < n {
		b = binary.BigEndian.AppendUint64(b, r.Uint64())
	}
	return b[:n]
}

// noted returns the newest durable generation of each file.
func (w *writer) noted() (map[string]uint64, error) {
	text, err := os.ReadFile(w.ledger)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	all := map[string]uint64{}
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(line, "\n") {
			break // cut while it was written
		}
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		gen, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%s: %q: %w", w.ledger, line, err)
		}
		all[name] = max(all[name], gen)
	}
	return all, nil
}

// check compares every noted file: it has to be whole, and of that generation or a
// later one whose note the power cut prevented.
func (w *writer) check(t *testing.T) {
	t.Helper()
	all, err := w.noted()
	if err != nil {
		t.Fatal(err)
	}
	for name, gen := range all {
		got, err := os.ReadFile(filepath.Join(w.dir, name))
		if err != nil || len(got) < 16 {
			t.Errorf("%s, which was fsynced in generation %d: %d bytes, %v", name, gen, len(got), err)
			continue
		}
		if has := binary.BigEndian.Uint64(got); has < gen || !bytes.Equal(got, content(name, has)) {
			t.Errorf("%s was fsynced in generation %d; what is there says %d and is not whole or too old", name, gen, has)
		}
	}
	t.Logf("%d files compared", len(all))
	if t.Failed() {
		t.FailNow()
	}
}

// write goes on until the machine is gone. The file loaded appears outside once all
// writers have work behind them.
func (w *writer) write(loaded string) error {
	all, err := w.noted()
	if err != nil {
		return err
	}
	ledger, err := os.OpenFile(w.ledger, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	var warm sync.WaitGroup
	ended := make(chan error, powerWriters)
	for i := range powerWriters {
		warm.Add(1)
		go func() { ended <- w.run(i, all, ledger, warm.Done) }()
	}
	warm.Wait()
	if err := os.WriteFile(loaded, nil, 0o644); err != nil {
		return err
	}
	return <-ended
}

func (w *writer) run(i int, noted map[string]uint64, ledger *os.File, warm func()) error {
	first := uint64(0)
	for _, g := range noted {
		first = max(first, g)
	}
	for n := 0; ; n++ {
		name, gen := powerFile(i*powerFiles+n%powerFiles), first+uint64(n)+1
		if err := w.replace(name, gen, n%2 == 0); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(ledger, "%s %d\n", name, gen); err != nil {
			return err
		}
		if n == 2 {
			warm()
		}
	}
}

// replace writes a file anew, beside the old one and then in its place, and makes
// that durable by an fsync of the directory, or by a sync of the whole file system.
func (w *writer) replace(name string, gen uint64, fsync bool) error {
	tmp, path := filepath.Join(w.dir, name+".new"), filepath.Join(w.dir, name)
	f, err := os.Create(tmp)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(content(name, gen)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil { // a file system may lose what is renamed without
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	dir, err := os.Open(w.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	if fsync {
		return dir.Sync()
	}
	return unix.Syncfs(int(dir.Fd()))
}
