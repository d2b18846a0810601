package native

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// disk tells whether the node's own disk is in a state, peerDisk the same of its peer's.
func disk(want string) func(*Status) bool {
	return func(s *Status) bool { return s.Disks["0"] == want }
}

func peerDisk(want string) func(*Status) bool {
	return func(s *Status) bool {
		for _, p := range s.Peers {
			return p.Volumes["0"].Disk == want
		}
		return false
	}
}

// everyOperation is what a disk can be asked to do, beside what a Load does: writes from
// 512 bytes to 1 MiB with flushes in between, and discards between writes.
const everyOperation = `
[global]
ioengine=nbd
uri=${URI}
iodepth=16
verify=crc32c
verify_fatal=1
verify_state_save=0
[mixed]
rw=randwrite
bsrange=512-1m
blockalign=512
size=24m
fsync=16
[trim]
rw=randtrimwrite
bs=32k
offset=32m
size=8m
verify=0
`

// Lower disks fail under load, first the Primary's, then the Secondary's: the application
// sees nothing, and the disk is brought up to date when it works again. A Primary without a
// disk of its own reads and writes its peer's.
func TestIOErrorDetachAndDiskless(t *testing.T) {
	c := New(t, Options{Faults: true, Disk: "on-io-error detach;"})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", Resource)

	var load Load
	load.Start(a, Minor(0, 0), 1)
	load.Await(t)
	a.Disk(0).Fail(lab.FailAll)
	a.Await("Diskless", disk("Diskless"))
	b.Await("Diskless peer", peerDisk("Diskless"))
	load.Await(t)
	load.End(t)
	a.Disk(0).Heal()
	a.Run("urbdadm", "attach", Resource)
	c.InSync()

	load.Start(a, Minor(0, 0), 2)
	load.Await(t)
	b.Disk(0).Fail(lab.FailWrites)
	b.Await("Diskless", disk("Diskless"))
	a.Await("Diskless peer", peerDisk("Diskless"))
	b.Disk(0).Heal()
	b.Run("urbdadm", "attach", Resource)
	c.InSync()
	load.End(t)
	c.same(&load, 0)

	a.Run("urbdadm", "primary", Resource)
	a.Run("urbdadm", "detach", Resource)
	a.Await("Diskless", disk("Diskless"))
	o, err := a.Exec(timeout, everyOperation, "env", "URI="+a.URI(Minor(0, 0)), "fio", "--minimal", "-")
	if err != nil || o.Status != 0 {
		t.Fatalf("fio: status %d, %v\n%s%s", o.Status, err, o.Stderr, o.Stdout)
	}
	a.Run("urbdadm", "attach", Resource)
	c.sameDisks()
}

// With pass_on the disk stays, Inconsistent, as long as its meta data can be written; the
// peer's success is enough for the application. With call-local-io-error a handler hears of
// it and the disk goes.
func TestIOErrorPassOnAndHandler(t *testing.T) {
	c := New(t, Options{Faults: true, Disk: "on-io-error pass_on;", More: `handlers { local-io-error "env >/run/io-error"; }`})
	a := c.Nodes[0]
	a.Run("urbdadm", "primary", Resource)
	a.Disk(0).FailStart(4 << 20)
	qemuIO(a, Minor(0, 0), "write -P 1 0 1M")
	a.Await("Inconsistent", disk("Inconsistent"))
	a.Disk(0).Heal()
	qemuIO(a, Minor(0, 0), "read -P 1 0 1M")
	a.Run("urbdadm", "detach", Resource)
	a.Run("urbdadm", "attach", Resource)
	c.InSync()

	c.Adjust(func(o *Options) { o.Disk = "on-io-error call-local-io-error;" })
	a.Disk(0).Fail(lab.FailAll)
	qemuIO(a, Minor(0, 0), "write -P 2 0 1M")
	a.Await("Diskless", disk("Diskless"))
	lab.Eventually(t, timeout, "the handler", func() error {
		_, err := a.Try("test", "-s", "/run/io-error")
		return err
	})
	env := "\n" + a.Run("cat", "/run/io-error")
	for _, want := range []string{"DRBD_RESOURCE=r0", "DRBD_VOLUME=0", "DRBD_MINOR=10"} {
		if !strings.Contains(env, "\n"+want+"\n") {
			t.Errorf("the handler was not told %s but%s", want, env)
		}
	}
	a.Disk(0).Heal()
	a.Run("urbdadm", "attach", Resource)
	c.sameDisks()
}
