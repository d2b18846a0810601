package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestStackOf(t *testing.T) {
	sys := t.TempDir()
	// Each line has a device, and then its attributes and its members.
	for line := range strings.Lines(`ssd queue/discard_max_bytes=4096
		ssd/ssd1 partition=1
		hdd queue/discard_max_bytes=0
		stripe md/level=raid0 ssd hdd
		mirror md/level=raid1 queue/discard_max_bytes=4096 ssd ssd/ssd1
		mixed md/level=raid1 queue/discard_max_bytes=4096 ssd hdd
		mixed/mixed1 partition=1
		plain dm/name=plain dev=253:1 stripe
		above dm/name=above dev=253:1 mixed/mixed1
		lvmraid dm/name=lvmraid dev=253:2 ssd hdd
		leg dm/name=vg-lv_rimage_0 dev=253:1 queue/discard_max_bytes=4096 ssd
		unseen dm/name=unseen dev=253:9 leg
		segments dm/name=segments dev=253:9 ssd hdd
		thin dm/name=thin dev=253:3 mixed
		unzeroed dm/name=unzeroed dev=253:4 ssd
		encrypted dm/name=encrypted dev=253:1 unzeroed
		loop loop/backing_file=/image
		loop/loop1 partition=1
		nvme queue/write_zeroes_unmap_max_bytes=4096
		lun device/scsi_disk/0:0:0:0/zeroing_mode=writesame_16_unmap
		sas device/scsi_disk/0:0:1:0/zeroing_mode=writesame
		unmapping dm/name=unmapping dev=253:1 lun loop/loop1
		half dm/name=half dev=253:1 lun sas
		bcache ssd mirror`) {
		words := strings.Fields(line)
		for _, word := range words[1:] {
			name, value, isAttribute := strings.Cut(word, "=")
			if !isAttribute {
				name = "slaves/" + filepath.Base(word)
			}
			file := filepath.Join(sys, words[0], name)
			err := os.MkdirAll(filepath.Dir(file), 0o755)
			if isAttribute {
				err = errors.Join(err, os.WriteFile(file, []byte(value+"\n"), 0o644))
			} else {
				err = errors.Join(err, os.Symlink(filepath.Join(sys, word), file))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	tables := map[uint32]string{1: "linear", 2: "raid", 3: "thin 253:5 1", 4: "thin 253:6 1", 5: "thin-pool", 6: "thin-pool skip_block_zeroing"}
	ask := func(dev uint64, _ bool) (mapperTarget, error) {
		if words := strings.Fields(tables[unix.Minor(dev)]); len(words) > 0 {
			return mapperTarget{kind: words[0], words: words[1:]}, nil
		}
		return mapperTarget{}, errors.New("no answer")
	}
	plain, hides, drops := stack{}, stack{hidesCopies: true}, stack{hidesCopies: true, dropsDiscards: true}
	for name, want := range map[string]stack{"ssd": plain, "ssd/ssd1": plain, "stripe": plain, "plain": plain, "segments": plain, "thin": plain,
		"mirror": hides, "unseen": hides, "encrypted": {showsOldData: true}, "bcache": hides, "mixed": drops, "mixed/mixed1": drops, "above": drops, "lvmraid": drops} {
		if got := stackOf(filepath.Join(sys, name), ask); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
	for name, want := range map[string]bool{"loop": true, "loop/loop1": true, "nvme": true, "lun": true, "unmapping": true,
		"ssd": false, "sas": false, "half": false, "thin": false} {
		if unmapsZeroes(filepath.Join(sys, name)) != want {
			t.Errorf("%s zeroes by unmapping: %v", name, !want)
		}
	}
}

// Under rs-discard-granularity a resync discards only where the read that follows proves the zeroes.
func TestClear_Mirror(t *testing.T) {
	for _, readProves := range []bool{true, false} {
		f := newFile(t, t.TempDir(), 1<<20)
		f.block = true
		b := newBench(t, f, f, Options{})
		m := &moody{t: t, f: f}
		b.dev.trim, b.dev.surveys.expires = m.trim, time.Now().Add(time.Hour)
		b.dev.surveys.known = provisioning{readProves: readProves}
		b.dev.Clear(1, 0, 1<<20, true)
		b.ok()
		if m.trims > 0 != readProves {
			t.Errorf("a read proves the zeroes: %v, and Clear made %d discards", readProves, m.trims)
		}
	}
}

func TestMapsHoles(t *testing.T) {
	for release, want := range map[string]bool{"6.8.0-60-generic": false, "5.14.0-570.el9": false, "6.9.0": true, "6.12.48+deb13": true, "7.0": true, "": false} {
		if mapsHoles(unix.XFS_SUPER_MAGIC, release) != want || !mapsHoles(unix.EXT4_SUPER_MAGIC, release) || mapsHoles(unix.FUSE_SUPER_MAGIC, release) {
			t.Errorf("Linux %q: only XFS depends on the release, and should give %v", release, want)
		}
	}
}
