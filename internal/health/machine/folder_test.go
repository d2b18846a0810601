package machine

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
)

func TestVolatileLayer(t *testing.T) {
	mounts := []struct{ file, line, want string }{
		{"/disk", "8:1 / /disk rw - ext4 /dev/sda1 rw", ""},
		{"/tmpfs", "0:20 / /tmpfs rw shared:5 - tmpfs  rw,size=4k", "tmpfs, which is in memory"},
		{"/ramfs", "0:21 / /ramfs rw - ramfs none rw", "ramfs"},
		{"/a b", "0:22 / /a\\040b rw - tmpfs none rw", "tmpfs"},
		{"/over-disk", "0:23 / /over-disk rw - overlay o rw,lowerdir=/tmpfs,upperdir=/disk,workdir=/w", ""},
		{"/over-memory", "0:24 / /over-memory rw - overlay o rw,lowerdir=/disk,upperdir=/a\\040b,workdir=/w", "upper layer lies on tmpfs"},
		{"/no-flushes", "0:25 / /no-flushes rw - overlay o rw,lowerdir=/l,upperdir=/disk,workdir=/w,volatile", "ignores flushes"},
		{"/container", "0:26 / /container rw - overlay o rw,lowerdir=/l,upperdir=/elsewhere,workdir=/w", "out of sight"},
		{"/volume", "259:0 / /volume rw - xfs /dev/drbd1 rw", "replicated volume /dev/ublkb1"},
		{"/lvm", "253:0 / /lvm rw - ext4 /dev/mapper/vg-lv rw", "replicated volume /dev/ublkb1"},
		{"/socket", "43:0 / /socket rw - ext4 /dev/nbd0 rw", "replicated volume /dev/nbd0"},
		{"/other-nbd", "43:32 / /other-nbd rw - ext4 /dev/nbd1 rw", ""},
		{"/zram", "252:0 / /zram rw - ext4 /dev/zram0 rw", "/dev/zram0, which is in memory"},
		{"/loop", "7:0 / /loop rw - ext4 /dev/loop0 rw", "/dev/loop0, whose file lies on tmpfs"},
		{"/circle", "7:1 / /circle rw - ext4 /dev/loop1 rw", ""},
	}
	link := func(to string) *fstest.MapFile { return &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte(to)} }
	root := fstest.MapFS{
		"sys/class/block/dm-0/slaves/ublkb1p2":    {},
		"sys/class/block/ublkb1p2":                link("../../devices/ublkb1/ublkb1p2"),
		"sys/devices/ublkb1/ublkb1p2/partition":   {},
		"sys/class/block/nbd0/backend":            {Data: []byte("urbd-ABC\n")},
		"sys/class/block/loop0/loop/backing_file": {Data: []byte("/tmpfs\n")},
		"sys/class/block/loop1/loop/backing_file": {Data: []byte("/circle\n")},
	}
	for numbers, name := range map[string]string{"8:1": "sda1", "259:0": "ublkb1", "253:0": "dm-0", "43:0": "nbd0", "43:32": "nbd1", "252:0": "zram0", "7:0": "loop0", "7:1": "loop1"} {
		root["sys/dev/block/"+numbers] = link("../../devices/" + name)
	}
	ids, info := map[string]uint64{}, ""
	for i, m := range mounts {
		ids[m.file] = uint64(10 + i)
		info += strconv.Itoa(10+i) + " 1 " + m.line + "\n"
	}
	root["proc/self/mountinfo"] = &fstest.MapFile{Data: []byte(info)}
	p := layerWalker{Machine{Root: root}, func(file string) (uint64, bool) { id, found := ids[file]; return id, found }}
	for _, m := range mounts {
		if got := p.volatileLayer(m.file, 0); !strings.Contains(got, m.want) || m.want == "" && got != "" {
			t.Errorf("%s lies on %q, want %q", m.file, got, m.want)
		}
	}
}

// The tests in internal/health/e2e have file systems that are full or read-only.
func TestWhyUnwritable(t *testing.T) {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "file"), nil, 0o644), os.Symlink("nowhere", filepath.Join(dir, "link"))); err != nil {
		t.Fatal(err)
	}
	for folder, want := range map[string]string{".": "", "not/yet/made": "", "file/votes": "is no folder", "link/votes": "is missing"} {
		if got := WhyUnwritable(filepath.Join(dir, folder)); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, want %q", folder, got, want)
		}
	}
}
