package ublk

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestMounts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mountinfo")
	const text = `22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
30 22 259:7 / /srv/a\040b rw - xfs /dev/nothing rw
31 22 259:7 /sub /bind rw shared:5 master:2 - xfs /dev/nothing rw
32 22 0:40 / /proc rw - proc proc rw
`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, m := range (devSet{unix.Mkdev(259, 7), unix.Mkdev(259, 8)}).mounts(path) {
		got = append(got, m.Mountpoint)
	}
	if !slices.Equal(got, []string{"/srv/a b", "/bind"}) {
		t.Errorf("mounts %q", got)
	}
}

func TestStartTime(t *testing.T) {
	cmd := exec.Command("sleep", "100")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Wait() }()
	defer func() { _ = cmd.Process.Kill() }()
	h := process(cmd.Process.Pid, "open")
	if d := time.Since(h.Since); d < -time.Second || d > 10*time.Second {
		t.Errorf("%v: started %v ago", h, d)
	}
	if h := process(-1, "open"); !h.Since.IsZero() {
		t.Errorf("%v does not exist, and has a start time", h)
	}
}

func TestHoldersNotADisk(t *testing.T) {
	for _, path := range []string{os.DevNull, t.TempDir(), "/nowhere"} {
		if h, err := Holders(path); err == nil {
			t.Errorf("%s: %v", path, h)
		}
	}
	var out bytes.Buffer
	in, end := io.Pipe()
	defer end.Close()
	if err := ServeClaim("/nowhere", in, &out); err != nil || !bytes.Contains(out.Bytes(), []byte("no such file")) {
		t.Errorf("claim: %v, %s", err, out.Bytes())
	}
}

func TestClaimHelperFails(t *testing.T) {
	if c, err := ClaimDisk(t.Context(), "/dev/x", exec.Command("false")); err == nil {
		t.Errorf("claimed: %+v", c)
	}
}
