package e2e

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The sections of the page on backups are typed one after the other. Those that need systemd or other programs have their own tests.
func TestManual_Backup(t *testing.T) {
	r := newReader(t, "alpha", "beta", "vault", "annex", "spare")
	r.on("alpha", "urbdadm init demo alpha:/dev/sdb beta:/dev/sdb && urbdadm wait-sync demo && mkdir files && echo hello >files/hello")
	r.on("alpha", "mkfs.ext4 -q -E lazy_itable_init=0 -d files /dev/drbd1")
	sections := sectionsOf(t, "backup.md")
	follow := func(heading string) {
		i := slices.IndexFunc(sections, func(s section) bool { return s.heading == heading })
		if i < 0 {
			t.Fatalf("the page has no commands under %q", heading)
		}
		r.follow(sections[i])
	}
	expectHello := func(node, image string) {
		expectText(t, r.on(node, "debugfs -R 'cat hello' "+image), "hello\n")
	}
	page, err := os.ReadFile("../../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	put(t, r.node("alpha"), "/etc/in-state", string(regexp.MustCompile("(?s)`/etc/in-state`.*?```sh\n(.*?)```").FindSubmatch(page)[1]), 0o644)
	for _, heading := range []string{"Make a backup", "Set the retention policy", "Check a backup", "Get one file back"} {
		follow(heading)
	}
	expectText(t, r.on("alpha", "cat hello hello.again"), "hello\nhello\n")

	r.on("alpha", "dd if=/dev/urandom of=/dev/drbd1 bs=1M count=8 conv=notrunc,fsync")
	follow("Restore a resource")
	expectHello("beta", "/dev/sdb")
	follow("Start anew at the far site")
	expectHello("annex", "/dev/sdb")
	follow("Read a backup without urbd")
	expectEqual(t, "the disk of beta", stored(t, r.node("beta").Disk(0), 31*mib), contentOf(t, r.node("vault"), "/run/home/demo.img")[:31*mib])
	r.on("vault", "nbdcopy -- [ qemu-nbd --snapshot /var/backups/demo/*Z-1/volume0.qcow2 ] served.img && cmp served.img demo.img")

	// No shell on either side takes a name for a command.
	const odd = `/var/backups/-a b; touch x $(touch x) '"*` + "\n\xff"
	beta, vault := r.node("beta"), r.node("vault")
	beta.Run("urbdadm", "backup", "demo", "vault:"+odd)
	vault.Run("test", "-f", odd+"/catalog.json", "-a", "!", "-e", "/run/home/x")

	options := strings.Replace(string(regexp.MustCompile(`(?m)^restrict,command="[^"]*" `).Find(page)), "/usr/sbin/", "", 1)
	put(t, vault, "/etc/ssh/authorized", options+string(contentOf(t, vault, "/etc/ssh/authorized")), 0o600)
	vault.Run("ln", "-s", "/run/home", "/var/backups/link")
	beta.Run("urbdadm", "backup", "demo", "vault:/var/backups/demo")
	for _, outside := range []string{"/run/home/x", "../../run/home/x", "link/x", "/var/backups/../../run/home/x"} {
		beta.Fails("urbdadm", "backup", "demo", "vault:"+outside)
		vault.Run("test", "!", "-e", "/run/home/x")
	}
}
