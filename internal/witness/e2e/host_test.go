package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// knows waits until the witness on a node accepts a token.
func knows(t *testing.T, far *lab.Node, printed string) {
	t.Helper()
	token, err := link.ParseToken(printed)
	if err != nil {
		t.Fatalf("%q: %v", printed, err)
	}
	lab.Eventually(t, time.Minute, "the check of a token", func() error { return link.Check(t.Context(), far.Addr+":7788", token) })
}

// The witness runs as its unit, whose filter of system calls forbids io_uring, and as process 1 of a container.
func TestUnitAndContainer(t *testing.T) {
	native.NeedCell(t)
	l := lab.New(t, lab.Options{Nodes: []string{"far"}, Disks: 1, DiskMB: 1})
	if err := l.AddAddress("10.77.0.200"); err != nil {
		t.Fatal(err)
	}
	far := servicelab.Install(t, l, "../../..")[0]
	t.Chdir("/") // The tree may lie below one of these folders.
	far.Shell("for d in /tmp /var/tmp; do mount -t tmpfs own $d; done")
	far.Boot()
	far.Sh("systemctl enable --now urbd-witness")
	first, made := far.Sh("urbd witness token default"), far.Sh("urbd witness token shop")
	knows(t, far.Node, first)
	far.Sh("systemctl restart urbd-witness")
	knows(t, far.Node, made) // Root has written that site, and the unit's user can read it.
	status := far.Sh("cat /proc/$(systemctl show --value -p MainPID urbd-witness)/status")
	if strings.Contains(status, "Uid:\t0") || !strings.Contains(status, "Seccomp:\t2") {
		t.Errorf("the unit runs as root, or without its filter:\n%s", status)
	}
	far.Put("/etc/page", "#!/bin/sh\ngrep -q '^Seccomp:.2' /proc/self/status && test -n \"$STATE_DIRECTORY\"\n")
	far.Sh("chmod 755 /etc/page; urbd witness notify --program /etc/page; urbd witness notify test") // It succeeds only within the unit.
	far.Sh("systemctl stop urbd-witness")

	far.Shell("install -d -o 65534 /srv/witness")
	container := far.Start("container", "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "setpriv", "--reuid=65534", "--regid=65534",
		"--clear-groups", "urbd", "supervise", "witness", "--state", "/srv/witness")
	container.AwaitLog("the witness is ready")
	knows(t, far.Node, far.Run("urbd", "witness", "token", "default", "--state", "/srv/witness"))
	far.Shell(fmt.Sprintf("kill $(cat /proc/%[1]d/task/%[1]d/children)", container.Pid()))
	container.Done(time.Minute)
}
