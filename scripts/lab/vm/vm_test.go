package vm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestParseDisk(t *testing.T) {
	for in, want := range map[string]Disk{
		"size=512":                  {Size: 512},
		"size=1G,volatile":          {Size: 1 << 30, Volatile: true},
		"block=4096,size=64M":       {Size: 64 << 20, Block: 4096},
		"size=2K,file=/srv/a,block": {},
		"volatile":                  {},
		"size=x":                    {},
		"size=-1":                   {},
		"size=9000000000G":          {},
		"size=1G,colour=red":        {},
	} {
		got, err := ParseDisk(in)
		if bad := want == (Disk{}); bad != (err != nil) || !bad && got != want {
			t.Errorf("ParseDisk(%q) = %+v, %v; want %+v", in, got, err, want)
		}
	}
}

// The archive is read back by busybox's cpio where there is one.
func TestArchive(t *testing.T) {
	var a archive
	a.dir("d")
	a.file("d/odd", []byte("12345"))
	a.file("init", []byte("#!/bin/sh\n"))
	raw := a.bytes()
	if len(raw)%4 != 0 || !strings.HasPrefix(string(raw), "070701") {
		t.Errorf("archive of %d bytes starts with %.6q", len(raw), raw)
	}
	box, err := findBusybox()
	if err != nil {
		t.Skip(err)
	}
	c := exec.Command(box, "cpio", "-t", "--quiet")
	c.Stdin = strings.NewReader(string(raw))
	out, err := c.CombinedOutput()
	if err != nil || string(out) != "d\nd/odd\ninit\n" {
		t.Errorf("cpio -t = %q, %v", out, err)
	}
}

func TestClosure(t *testing.T) {
	dir := t.TempDir()
	text := "kernel/fs/9p/9p.ko.xz: kernel/net/9p/9pnet.ko.xz kernel/fs/netfs/netfs.ko.xz\n" +
		"kernel/net/9p/9pnet_virtio.ko.xz: kernel/net/9p/9pnet.ko.xz\n" +
		"kernel/net/9p/9pnet.ko.xz:\nkernel/fs/netfs/netfs.ko.xz:\nkernel/drivers/md/dm-mod.ko.xz:\n"
	if err := os.WriteFile(filepath.Join(dir, "modules.dep"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	deps, err := readDeps(dir)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range deps.closure([]string{"9pnet_virtio", "virtio_pci", "9p", "dm-mod"}) {
		got = append(got, moduleName(p))
	}
	if want := []string{"9pnet", "9pnet_virtio", "netfs", "9p", "dm_mod"}; !slices.Equal(got, want) {
		t.Errorf("closure = %v, want %v", got, want)
	}
}

// Every word reaches the guest's shell as it was given.
func TestQuote(t *testing.T) {
	for _, s := range []string{"", "plain", "a b", "it's", `$HOME "x" \`, "line\nbreak", "*"} {
		out, err := exec.Command("/bin/sh", "-c", "printf %s "+Quote(s)).Output()
		if err != nil || string(out) != s {
			t.Errorf("Quote(%q) gave %q, %v", s, out, err)
		}
	}
}

// The guest does not end before all that the command said is outside, though it may have
// said nothing on one of the two ways.
func TestDrain(t *testing.T) {
	box, err := findBusybox()
	if err != nil {
		t.Skip(err)
	}
	drain := regexp.MustCompile(`(?ms)^drain\(\) \{.*?^\}`).Find(stage2Script)
	script := "box=" + box + "\n" + string(drain) + `
true & pumps=$!
{ $box usleep 300000; echo the rest; } & pumps="$pumps $!"
$box usleep 50000
drain
echo the end`
	out, err := exec.Command("/bin/sh", "-c", script).CombinedOutput()
	if err != nil || string(out) != "the rest\nthe end\n" {
		t.Errorf("%q, %v", out, err)
	}
}

func TestSweep(t *testing.T) {
	tmp := t.TempDir()
	gone := exec.Command("/bin/true")
	if err := gone.Run(); err != nil {
		t.Fatal(err)
	}
	dead := fmt.Sprintf("%s/urbd-guest-%d-1", tmp, gone.ProcessState.Pid())
	live := fmt.Sprintf("%s/urbd-guest-%d-1", tmp, os.Getpid())
	other := tmp + "/urbd-guest-x-1"
	for _, d := range []string{dead, live, other} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	sweep(tmp)
	left, _ := filepath.Glob(tmp + "/*")
	if want := []string{live, other}; !slices.Equal(left, want) {
		t.Errorf("sweep left %v, want %v", left, want)
	}
}
