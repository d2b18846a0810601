package scenario

import (
	"os"
	"strings"
	"testing"
)

// luksModules are what a LUKS mapping needs.
var luksModules = []string{"dm_crypt", "xts", "aes_generic", "algif_skcipher"}

// formatLUKS makes a LUKS header on a device that is small and quick to open, with the key /tmp/key.
func (h *host) formatLUKS() {
	h.t.Helper()
	h.Shell("printf secret >/tmp/key; cryptsetup luksFormat -q --type luks1 --pbkdf-force-iterations 1000 " + h.dev(0) + " /tmp/key")
}

// openLUKS opens the volume under the node's name, and returns the mapping. The guests run no udev.
func (h *host) openLUKS() string {
	h.t.Helper()
	h.Shell("printf secret >/tmp/key; DM_DISABLE_UDEV=1 exec cryptsetup open --key-file /tmp/key " + h.dev(0) + " " + h.Name)
	return "/dev/mapper/" + h.Name
}

func (h *host) closeLUKS() {
	h.t.Helper()
	h.Shell("DM_DISABLE_UDEV=1 exec cryptsetup close " + h.Name)
}

// A file system is unmounted on one node, and mounted on the other without a pause, as docs/internals/opening.md
// shows it. Before every second move, the other node is refused a mkfs. make long JOB=move-test makes 100 moves,
// with the default options.
func TestOpen_MountAtOnce(t *testing.T) {
	for fs, sizeMB := range map[string]int{"ext4": 16, "btrfs": 128} {
		t.Run(fs, func(t *testing.T) {
			moves, r := times(t, "URBD_MOVES", 3), resource{modules: []string{fs}, sizeMB: sizeMB}
			if os.Getenv("URBD_MOVES") == "" {
				// An emulated CPU that is shared with other tests may take longer than mount waits by default.
				r.extra = "options { auto-promote-timeout 300; }"
			}
			c := newPair(t, r)
			c.atRest()
			from, to := c.a, c.b
			to.Run("mkdir", "-p", "/mnt")
			from.Shell("mkfs." + fs + " -q " + from.dev(0) + "; mkdir -p /mnt; mount " + from.dev(0) + " /mnt")
			for i := range moves {
				from.Shell("echo line >>/mnt/file") // The write fails if the mount is read-only.
				if i%2 == 1 {
					from.Run("sync", "/mnt/file")
					to.readOnly(true)
					to.Fails("mkfs.ext4", "-qF", to.dev(0))
				}
				from.Run("umount", "/mnt")
				to.Run("mount", to.dev(0), "/mnt")
				to.is("Primary")
				from, to = to, from
			}
			if got := strings.Count(from.Shell("cat /mnt/file; umount /mnt"), "line"); got != moves {
				t.Errorf("the file has %d lines after %d moves", got, moves)
			}
			c.atRest()
		})
	}
}

// ext4 on LUKS moves without any command of urbd. Refusals and health name the mapping, also when a forced demotion has taken
// the device away from it.
func TestOpen_LUKS(t *testing.T) {
	c := newPair(t, resource{modules: append([]string{"ext4"}, luksModules...), sizeMB: 24})
	c.atRest()
	c.a.formatLUKS()
	c.atRest()
	mapping := c.a.openLUKS()
	c.a.is("Primary") // Nothing has been written yet.
	c.a.Shell("mkfs.ext4 -q " + mapping + "; mkdir -p /mnt; mount " + mapping + " /mnt; echo one >/mnt/file; umount /mnt")
	mustName := func(h *host, verb ...string) {
		t.Helper()
		if o := h.admFails(verb...); !strings.Contains(o.Stdout+o.Stderr, "cryptsetup close "+h.Name) {
			t.Errorf("%v does not name the mapping:\n%s%s", verb, o.Stdout, o.Stderr)
		}
	}
	mustName(c.a, "secondary", "r0")
	c.a.closeLUKS()
	c.atRest()

	c.b.Shell("mkdir -p /mnt; mount " + c.b.openLUKS() + " /mnt; echo two >>/mnt/file; umount /mnt")
	c.b.adm("secondary", "--force", "r0")
	mustName(c.b, "primary", "r0")
	mustName(c.b, "health")
	c.b.closeLUKS()
	c.atRest()
	if got := c.a.Shell("mount " + c.a.openLUKS() + " /mnt; cat /mnt/file; umount /mnt"); strings.Join(strings.Fields(got), " ") != "one two" {
		t.Errorf("the file has %q", got)
	}
	c.a.closeLUKS()
	c.atRest()
}
