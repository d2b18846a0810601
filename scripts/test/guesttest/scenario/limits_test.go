package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// pingInterval is in seconds.
const pingInterval = 1

// One resource of 1 TiB, in use and then left alone.
func TestLimits_MemoryAndIdle(t *testing.T) {
	c := newPair(t, resource{sizeMB: 1 << 20, pingInt: pingInterval})
	c.a.adm("primary", "r0")
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "8m"})
	c.a.Fio(lab.Fio{Target: c.a.dev(0), Size: "8m", Block: "64k", Extra: []string{"--offset=700g"}})
	c.queue(t)
	c.memory(t)
	c.idle(t, 2) // The kernel's TLS refuses MSG_WAITALL, so the send of each ping has to complete.
}

func TestLimits_IdleInClearText(t *testing.T) {
	newPair(t, resource{pingInt: pingInterval, net: "tls no;"}).idle(t, 1)
}

// queue: what the device takes at once is what the lower disk and the protocol do.
func (c *cluster) queue(t *testing.T) {
	attr := func(dev, name string) int {
		t.Helper()
		n, err := strconv.Atoi(strings.TrimSpace(readFile(t, filepath.Join("/sys/block", filepath.Base(dev), "queue", name))))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	const batch = 128 << 20 // DRBD_MAX_BATCH_BIO_SIZE
	lower, shown := c.a.Disk(0).Raw, c.a.dev(0)
	for name, most := range map[string]int{"discard_max_bytes": batch, "write_zeroes_max_bytes": 1 << 20, "discard_granularity": 1 << 30, "logical_block_size": 4096} {
		want := min(attr(lower, name), most)
		if name == "write_zeroes_max_bytes" {
			want = max(want, 1<<20) // where the kernel writes them itself
		}
		if got := attr(shown, name); got != want {
			t.Errorf("%s: %d, want %d", name, got, want)
		}
	}
	const from, size, zeroes = 64 << 20, 600 << 20, 20 << 20
	c.a.Shell(fmt.Sprintf("printf urbd | dd of=%[1]s bs=1 seek=%[2]d conv=fsync,notrunc 2>/dev/null; blkdiscard -o %[2]d -l %[3]d %[1]s; blkdiscard -z -o %[2]d -l %[4]d %[1]s; cmp -n %[4]d %[1]s /dev/zero --ignore-initial=%[2]d:0",
		shown, from, size, zeroes))
}

// memory: a daemon stays below 96 MiB, 32 of which are the bitmap.
func (c *cluster) memory(t *testing.T) {
	for _, h := range c.both() {
		rss := h.resident("VmHWM")
		t.Logf("%s: resident memory at most %d KiB, now %d KiB", h.Name, rss, h.resident("VmRSS"))
		if rss > 96<<10 {
			t.Errorf("%s: resident memory reached %d KiB, the limit is 96 MiB", h.Name, rss)
		}
	}
}

// resident reads a figure of the daemon's memory, in KiB.
func (h *host) resident(name string) int {
	h.t.Helper()
	text := readFile(h.t, "/proc/"+strconv.Itoa(h.daemon.Pid())+"/status")
	found := regexp.MustCompile(name + `:\s+(\d+) kB`).FindStringSubmatch(text)
	if found == nil {
		h.t.Fatalf("no %s in\n%s", name, text)
	}
	n, err := strconv.Atoi(found[1])
	if err != nil {
		h.t.Fatal(err)
	}
	return n
}

// idle: a pair does nothing but ask whether the other is there. Each end enters the
// kernel perPing times in a ping interval. On a busy machine a ping may be late, and the other end
// asks meanwhile; what wakes an end for a reason of ours does so in every round.
func (c *cluster) idle(t *testing.T, perPing int) {
	const pings, rounds = 8, 5
	time.Sleep(3 * pingInterval * time.Second) // until one end asks and the other answers
	for round := 1; ; round++ {
		entered, intervals := c.enters(t, pings*pingInterval*time.Second)
		t.Logf("%v times into the kernel in %d ping intervals", entered, intervals)
		if max(entered[0], entered[1]) <= perPing*(intervals+1) { // the first may be on its way when we begin to count
			return
		}
		if round == rounds {
			t.Fatalf("%v times into the kernel in %d ping intervals, and no better in %d rounds", entered, intervals, rounds)
		}
	}
}

// enters counts for d how often the daemon of each node enters the kernel for its ring, and
// the ping intervals that passed: more than d has if we slept for longer.
func (c *cluster) enters(t *testing.T, d time.Duration) (entered [2]int, intervals int) {
	t.Helper()
	trace := "/sys/kernel/tracing/"
	set := func(file, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(trace, file), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const event = "events/syscalls/sys_enter_io_uring_enter/"
	begin := time.Now()
	set(event+"trigger", "hist:keys=common_pid")
	defer set(event+"trigger", "!hist:keys=common_pid")
	time.Sleep(d) // what is counted is what happens while nothing does
	hist := readFile(t, trace+event+"hist")
	intervals = int(time.Since(begin) / (pingInterval * time.Second))
	for i, h := range c.both() {
		for _, found := range regexp.MustCompile(`common_pid:\s+(\d+) \} hitcount:\s+(\d+)`).FindAllStringSubmatch(hist, -1) {
			if _, err := os.Stat("/proc/" + strconv.Itoa(h.daemon.Pid()) + "/task/" + found[1]); err == nil {
				hits, _ := strconv.Atoi(found[2])
				entered[i] += hits
			}
		}
	}
	return entered, intervals
}
