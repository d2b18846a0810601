package e2e

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The old site is a pair with two volumes and one bitmap slot. The new one has four nodes, whose five slots need more room.
func TestNewStart_OnEqualDisks(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "gamma", "delta")
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	old := `resource old {
	net { cram-hmac-alg sha256; shared-secret "the old secret"; ko-count 9; } # It was "an older secret".
	handlers { split-brain "/usr/bin/page 'the old secret' bare-password"; out-of-sync /usr/bin/notify; }
	options { cpu-mask 1; }
	volume 0 { device minor 7; disk /dev/sdb; meta-disk internal; }
	volume 3 { device minor 8; disk /dev/sdc; meta-disk internal; }
	on gamma { node-id 0; address ` + gamma.Addr + `:7700; }
	on delta { node-id 1; address ` + c.Nodes[3].Addr + `:7700; }
}`
	put(t, gamma, "/etc/urbd.conf", old, 0o600)
	gamma.Shell("urbdadm create-md --force --no-checksums old; urbdadm up old; urbdadm primary --force old; mount -t tmpfs own /var/backups")
	const size = 32*mib - 40<<10
	want := [2][]byte{make([]byte, size), make([]byte, size)}
	for v := range want {
		for _, at := range []int{0, mib, 2 * mib, 3 * mib, 4 * mib, 9 * mib, size - mib} {
			copy(want[v][at:], noise(byte(v+at/mib), mib))
			write(t, gamma, 7+v, int64(at), want[v][at:at+mib])
		}
	}
	gamma.Run("urbdadm", "backup", "old", "/var/backups/old")
	gamma.Fails("grep", "-rq", "-e", "old secret", "-e", "bare-password", "/var/backups/old")
	gamma.Run("urbdadm", "view", "--from", "/var/backups/old", "--", "sh", "-c", `nbdcopy "$URBD_VIEW_3" /run/copy`)
	expectEqual(t, "the view of the state", contentOf(t, gamma, "/run/copy"), want[1])
	const listFolder = "find /var/backups/old -printf '%p %s %T@ %C@\\n'"
	folderBefore := gamma.Run("sh", "-c", listFolder)
	expectData := func(n *native.Node, volumes int) {
		t.Helper()
		n.Run("urbdadm", "wait-sync", "demo")
		for v := range volumes {
			expectEqual(t, fmt.Sprintf("disk %d of %s", v, n.Name), stored(t, n.Disk(v), size), want[v])
		}
	}

	// The command is typed on a node without a disk, so the blocks go through an agent.
	const nodes = "init demo alpha:/dev/sdb beta:/dev/sdb gamma:none delta:none "
	start := strings.Fields("urbdadm " + nodes + "alpha:/dev/sdc beta:/dev/sdc --from /var/backups/old --yes")
	expectText(t, gamma.Fails(strings.Fields("urbdadm "+nodes+"--from /var/backups/old --yes")...).Stderr, "once for each volume", "Nothing was changed")
	refused, err := gamma.Exec(time.Minute, "no\n", start[:len(start)-1]...)
	if err != nil || refused.Status == 0 {
		t.Fatalf("without a yes: %+v, %v", refused, err)
	}
	expectText(t, refused.Stdout, "ko-count 9;", "HANDLERS ARE LEFT OUT", `split-brain "/usr/bin/page SECRET";`, "left out:\n  cpu-mask 1;", "one bit for each 8 KiB")
	alpha.Run("test", "!", "-e", resourceFile)

	// alpha's agent gets only the first 9 MiB of its input.
	put(t, alpha, "/run/bin/urbdadm", "#!/bin/sh\nPATH=${PATH#*:}\ndd bs=64K count=9M iflag=count_bytes status=none | urbdadm \"$@\"\n", 0o755)
	expectText(t, gamma.Fails(start...).Stderr, "repeat the same command")
	alpha.Run("rm", "/run/bin/urbdadm")
	expectText(t, beta.Fails("urbdadm", "health", "demo").Stdout, "has not ended")
	expectText(t, gamma.Run(start...), "demo is set up, and has the backup")
	expectData(beta, 2)
	expectText(t, string(contentOf(t, beta, resourceFile)), "ko-count 9;", "/usr/bin/notify", "volume 3")
	beta.Fails("grep", "/usr/bin/page", resourceFile)
	copy(want[0], noise(77, mib))
	write(t, alpha, 1, 0, want[0][:mib])
	expectText(t, gamma.Run(start...), "Nothing is restored")
	expectData(alpha, 2)
	if after := gamma.Run("sh", "-c", listFolder); after != folderBefore {
		t.Errorf("the old folder was\n%sand is now\n%s", folderBefore, after)
	}

	// A plain init knows nothing of the backup, so restore has to make the room.
	alpha.Run("urbdadm", "destroy", "demo", "--yes")
	alpha.Run(strings.Fields("urbdadm " + nodes + "--overwrite alpha --overwrite beta --yes")...)
	copy(want[0], noise(0, mib))
	expectText(t, alpha.Run("urbdadm", "restore", "gamma:/var/backups/old", "demo", "--volume", "0", "--yes"), "grows within its disks")
	expectData(beta, 1)
	expectData(alpha, 1)

	// An equal disk can still take the place of one.
	alpha.Run(strings.Fields("urbdadm apply demo alpha:/dev/sdb beta:/dev/sdc gamma:none delta:none --overwrite beta --yes")...)
	expectEqual(t, "the new disk of beta", stored(t, beta.Disk(1), size), want[0])

	// With --data-only no option of the backup is taken over.
	alpha.Run("urbdadm", "destroy", "demo", "--yes")
	beta.Run("dd", "if=/dev/zero", "of=/dev/sdb", "bs=1M", "count=32", "conv=fsync") // The disk that was replaced has kept its meta data.
	both := "urbdadm init demo alpha:/dev/sdb beta:/dev/sdb alpha:/dev/sdc beta:/dev/sdc --overwrite alpha --overwrite beta --yes --from gamma:/var/backups/"
	expectText(t, alpha.Run(strings.Fields(both+"old --data-only")...), "demo is set up, and has the backup")
	expectData(beta, 2)
	beta.Fails("grep", "-e", "ko-count 9", "-e", "notify", resourceFile)

	// A pair starts anew with the options of the backup, and with a witness.
	alpha.Run("urbdadm", "destroy", "demo", "--yes")
	_, token := startWitness(gamma.Node, "witness")
	expectText(t, alpha.Run(strings.Fields(both+"old --witness gamma --token "+token)...), "is the third vote", "demo is set up, and has the backup")
	expectData(beta, 2)
	expectText(t, string(contentOf(t, beta, resourceFile)), "ko-count 9;", "quorum majority")
	awaitThirdVote(t, beta)

	// A corrupt block is never served.
	for layer := range strings.FieldsSeq(gamma.Run("sh", "-c", "ls /var/backups/old/layers/*.qcow2")) {
		if at := bytes.Index(contentOf(t, gamma, layer), want[0][:4096]); at >= 0 {
			gamma.Run("dd", "if=/dev/urandom", "of="+layer, "bs=4K", fmt.Sprint("seek=", at/4096), "count=1", "conv=notrunc")
		}
	}
	out := alpha.Fails("urbdadm", "view", "--from", "gamma:/var/backups/old", "--", "sh", "-c", `nbdcopy "$URBD_VIEW" null: || true`)
	expectText(t, out.Stderr, "does not match its hash")
	if out.Status != 125 {
		t.Errorf("the view of a corrupt backup ends with %d", out.Status)
	}
}

func TestNewStart_FromAFolderOf04(t *testing.T) {
	released := native.Release(t, gotool.Release04)
	folder, want := t.TempDir()+"/old", noise(4, mib)
	t.Run("0.4 stores it", func(t *testing.T) {
		old := native.New(t, native.Options{DiskMB: 16, Program: released + "/urbd"}).Nodes[0]
		old.Run("urbdadm", "primary", "r0")
		write(t, old, native.Minor(0, 0), 0, want)
		old.Run(released+"/urbdadm", "backup", "r0", folder)
	})
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	alpha.Shell("mount -t tmpfs own /var/backups; cp -a " + folder + " /var/backups/old")
	const listFolder = "find /var/backups/old -printf '%p %s %T@ %C@\\n'"
	before := alpha.Run("sh", "-c", listFolder)
	expectText(t, beta.Run(strings.Fields("urbdadm init anew alpha:/dev/sdc beta:/dev/sdc --from alpha:/var/backups/old --yes")...), "holds no options", "anew is set up")
	beta.Run("urbdadm", "wait-sync", "anew")
	for _, n := range c.Nodes {
		expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(1), mib), want)
	}
	expectEqual(t, "the old folder", []byte(alpha.Run("sh", "-c", listFolder)), []byte(before))
}

var newStart = flag.Bool("new-start", false, "run TestManual_NewStartOfAService")

func TestManual_NewStartOfAService(t *testing.T) {
	if !*newStart {
		t.Skip("six machines with systemd take too long for make test; make long JOB=new-start runs this")
	}
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma", "vault", "annex", "spare"}, DiskMB: 128}), "../../..")
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk("/srv/db")
		m.ConfigurePostgres(servicelab.Address)
		m.Shell("mount -t tmpfs own /var/backups")
		m.Boot()
	})
	old, fresh := all[:3], all[3:]
	alpha, vault := old[0], fresh[0]
	alpha.Sh("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none; urbdadm wait-sync demo; systemctl start volume")
	alpha.MakeDatabase("/dev/drbd1")
	alpha.Sh("systemctl stop volume; urbdadm service demo --mount /srv/db --address " + servicelab.Address + "/24 --unit " + servicelab.PostgresUnit(t))
	alpha.Sh("urbdadm backup demo vault:/var/backups/demo --every 2s --keep-last 2")
	psql := func(m *servicelab.Machine, query string) []string {
		return m.Enter("/usr/lib/postgresql/"+servicelab.PostgresVersion(t)+"/bin/psql", "-XAt", "-h", servicelab.Address, "-U", "postgres", "-c", query)
	}
	vault.Run(psql(vault, "insert into commits select generate_series(1, 5000)")...)
	committed := time.Now()
	vault.Start("load", psql(vault, "do $$ begin for i in 5001..9999999 loop insert into commits values (i); commit; perform pg_sleep(0.005); end loop; end $$")...)
	lab.Eventually(t, 3*time.Minute, "a state from within the load", func() error {
		names, err := os.ReadDir(vault.Path("/var/backups/demo"))
		for _, name := range names {
			if at, wrong := time.Parse("2006-01-02T150405Z", strings.SplitAfter(name.Name(), "Z")[0]); wrong == nil && at.After(committed.Add(2*time.Second)) {
				return nil
			}
		}
		return fmt.Errorf("the folder has %v (%v)", names, err)
	})
	for _, m := range old {
		m.CutPower()
	}

	sections := sectionsOf(t, "backup.md")
	at := slices.IndexFunc(sections, func(s section) bool { return s.heading == "Start anew at the far site" })
	followOn(t, fresh, sections[at], strings.NewReplacer())
	for _, m := range fresh {
		expectText(t, m.Sh("urbdadm service demo"), "The service of demo is stopped")
		if text := m.Sh("ip address; cat /proc/mounts; ls /etc/urbd.d"); strings.Contains(text, servicelab.Address) || strings.Contains(text, "/srv/db") || strings.Contains(text, "backup.json") {
			t.Fatalf("something has started by itself on %s:\n%s", m.Name, text)
		}
	}
	followOn(t, fresh, sections[at+1], strings.NewReplacer())
	const whole = "select count(*) > 5000 and count(*) = max(id) from commits"
	expectText(t, fresh[2].Run(psql(fresh[2], whole)...), "t")
	vault.Sh("urbdadm move demo annex")
	expectText(t, fresh[2].Run(psql(fresh[2], whole)...), "t")
}
