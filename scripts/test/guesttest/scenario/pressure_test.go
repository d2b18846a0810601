package scenario

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"golang.org/x/sys/unix"
)

const (
	hogEnv   = "URBD_HOG" // MiB of memory that a process of ours uses
	hogSpare = 48         // MiB that one uses, two thirds of which fit its group
)

// Programs whose memory is short swap to a device of ours and write dirty pages to
// another: nobody waits forever. The daemon is not among them: what may not wait for
// its own disks finds no memory in a group that is full. URBD_PRESSURE is for how long.
func TestMemory_OwnDevicesUnderPressure(t *testing.T) {
	d := 15 * time.Second
	if text := os.Getenv("URBD_PRESSURE"); text != "" {
		var err error
		if d, err = time.ParseDuration(text); err != nil {
			t.Fatalf("URBD_PRESSURE: %v", err)
		}
	}
	c := newPair(t, resource{volumes: 2, sizeMB: 192, modules: []string{"ext4"}})
	c.a.adm("primary", "r0")
	disk, swap := c.a.dev(0), c.a.dev(1)
	c.a.Shell("mkfs.ext4 -q " + disk + "; mkdir -p /mnt; mount " + disk + " /mnt; truncate -s 96M /mnt/file; mkswap " + swap + "; swapon " + swap)
	swapon := true
	t.Cleanup(func() {
		if swapon {
			c.a.Try("swapoff", swap)
		}
	})
	group := memoryGroup(t, hogSpare)
	inGroup := []string{"sh", "-c", "echo $$ >" + group + "/cgroup.procs && exec \"$@\"", "sh"}
	hog := c.a.Start("hog", append(inGroup, "env", fmt.Sprintf("%s=%d", hogEnv, hogSpare), os.Args[0])...)
	var writer *lab.Proc
	for end := time.Now().Add(d); time.Now().Before(end); {
		if writer == nil || !writer.Running() {
			if writer != nil {
				writer.Done(time.Second)
			}
			f := lab.Fio{Target: "/mnt/file", Block: "64k", Depth: 1, Extra: []string{"--ioengine=psync", "--direct=0", "--fsync=64"}}
			writer = c.a.Start("writer", append(inGroup, f.Args()...)...)
		}
		// Both have to get on, slowly as that may be.
		lines := strings.Count(hog.Log(), "\n")
		lab.Eventually(t, time.Minute, "some pages of the hog", func() error {
			if strings.Count(hog.Log(), "\n") > lines || !hog.Running() {
				return nil
			}
			return errNotYet
		})
		if !hog.Running() {
			t.Fatalf("the hog ended with status %d\n%s", hog.Status(), hog.Log())
		}
	}
	c.a.awaitLoad(writer, 0, 2*time.Minute)
	swapped := c.a.Run("cat", "/proc/swaps")
	hog.Signal(unix.SIGTERM)
	hog.Done(time.Minute)
	t.Logf("%d times 2 MiB of %d in %v\n%s%s", strings.Count(hog.Log(), "\n"), hogSpare, d, swapped, c.a.Run("cat", group+"/memory.events"))
	if s := c.b.status(); s.volume(1).Received == 0 {
		t.Errorf("nothing was swapped out")
	}
	c.a.Run("swapoff", swap)
	swapon = false
	c.a.Shell("umount /mnt; e2fsck -fn " + disk)
	c.sameData()
}

// memoryGroup makes a control group in which two thirds of mb MiB fit.
func memoryGroup(t *testing.T, mb int) string {
	t.Helper()
	const root = "/sys/fs/cgroup"
	group := filepath.Join(root, "urbd-pressure")
	if err := os.WriteFile(root+"/cgroup.subtree_control", []byte("+memory"), 0); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(group, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.Remove(group); err != nil {
			t.Error(err)
		}
	})
	if err := os.WriteFile(group+"/memory.max", fmt.Appendf(nil, "%dM", mb*2/3), 0); err != nil {
		t.Fatal(err)
	}
	return group
}

// runHog goes round through mb MiB of memory until it is told to end, and finds
// everywhere what it left there.
func runHog(mb int, stop <-chan os.Signal) error {
	mem, err := unix.Mmap(-1, 0, mb<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	want := make([]uint64, len(mem)/4096)
	for round := 1; ; round++ {
		for n, i := range rand.Perm(len(want)) {
			if n%512 == 0 {
				fmt.Println("round", round, "page", n)
				select {
				case <-stop:
					return nil
				default:
				}
			}
			page := mem[i*4096:][:4096]
			if got := binary.LittleEndian.Uint64(page[i%511*8:]); got != want[i] {
				return fmt.Errorf("page %d holds %d, want %d", i, got, want[i])
			}
			want[i] = uint64(round)<<32 | uint64(i) + 1
			binary.LittleEndian.PutUint64(page[i%511*8:], want[i])
		}
	}
}
