package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/scripts/test/native"
)

const threeNodes = "alpha:/dev/sdb beta:/dev/sdb gamma:none"

// One command adds a node, replaces a disk and removes a node, in a file that was edited on Windows.
func TestApply_ManyChanges(t *testing.T) {
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma", "delta")
	alpha, beta, gamma, delta := w.Nodes[0], w.Nodes[1], w.Nodes[2], w.Nodes[3]
	const own = "\tdisk { c-max-rate 200M; } # J\xfcrgen's {line}\n"
	w.edit("\tnet {\n", own+"\tnet {\n", alpha)
	w.edit("\n", "\r\n", alpha)
	w.edit("# Written", "\ufeff# Written", alpha)
	w.startLoad(1)
	const wanted = "alpha:/dev/sdb beta:/dev/sdc delta:/dev/sdb"
	w.refuses(alpha, "apply demo --yes "+wanted, "beta has other options for demo than alpha")
	expectText(t, w.apply(alpha, ""), "beta gets the file of alpha", "+ disk { c-max-rate 200M; }", "gamma gets the file of alpha too")

	expectOrder(t, w.apply(gamma, wanted), "1. Add delta, with node-id 3, the address 10.77.0.4:7789", "4 bitmap slots",
		"2. Replace the disk /dev/sdb of beta by /dev/sdc", "3. Remove gamma", "gets 'quorum-minimum-redundancy majority'", "delta has joined", "gamma is removed")
	w.endLoad()
	w.expectNodes(wanted)
	file := w.fileOf(alpha)
	expectText(t, file, "\ufeff# Written", strings.Replace(own, "\n", "\r\n", 1))
	if strings.Count(file, "\n") != strings.Count(file, "\r\n") || w.fileOf(beta) != file || w.fileOf(delta) != file {
		t.Errorf("the files have other line ends, or differ:\n%q\n%q\n%q", file, w.fileOf(beta), w.fileOf(delta))
	}
	beta.Run("ln", "-s", "sdc", "/dev/same")
	expectText(t, w.apply(delta, strings.Replace(wanted, "sdc", "same", 1)), "The nodes and disks stay as they are")
	expectText(t, file, "quorum-minimum-redundancy majority;")
	expectText(t, w.apply(alpha, "alpha:/dev/sdb beta:/dev/sdc delta:none"), "loses 'quorum-minimum-redundancy majority'")
	if file := w.fileOf(beta); strings.Contains(file, "redundancy") {
		t.Errorf("with two disks the file is:\n%s", file)
	}
}

func TestApply_Refusals(t *testing.T) {
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma", "delta")
	alpha, beta, gamma, delta := w.Nodes[0], w.Nodes[1], w.Nodes[2], w.Nodes[3]
	delta.Shell("mkfs.ext4 -q /dev/sdc; sync /dev/sdc")
	for _, n := range w.Nodes[:2] {
		n.Disk(0).Grow(40, 0)
	}
	w.startLoad(1)
	expectText(t, w.apply(beta, threeNodes), "Grow the volume from 31.9 MiB to 39.9 MiB")
	w.refuses(alpha, "apply demo --yes alpha:/dev/sdc beta:/dev/sdb gamma:none delta:/dev/sdc", "alpha: /dev/sdc is too small", "delta: /dev/sdc holds data", "--overwrite delta")
	w.refuses(alpha, "apply demo --yes "+threeNodes+" nowhere:none", "nowhere: ssh has failed")
	w.refuses(alpha, "apply demo "+threeNodes+" delta:none", "was not confirmed")
	delta.Disk(0).Grow(40, 0)
	w.refuses(beta, "apply demo --yes beta:/dev/sdb gamma:none delta:/dev/sdb", "alpha is to be removed, but it is Primary")
	w.refuses(alpha, "destroy demo --yes", "demo is in use on alpha")

	w.edit("protocol C;", "protocol A;", alpha)
	w.refuses(alpha, "apply demo --yes", "protocol A, which ends the record")
	w.edit("protocol A;", "protocol C;", alpha)

	// The editor leaves connection sections to the user, whose edit apply then takes.
	const mesh, toBeta, toDelta = `connection-mesh { hosts "alpha" "beta" "gamma"; }`,
		"connection { host alpha; host beta; } connection { host alpha; host gamma; } connection { host beta; host gamma; }",
		" connection { host alpha; host delta; } connection { host beta; host delta; } connection { host gamma; host delta; }"
	w.edit(mesh, toBeta, alpha, beta, gamma)
	const four = threeNodes + " delta:/dev/sdb"
	w.refuses(alpha, "apply demo --yes "+four, "it has connection sections", "1. Add delta, with node-id 3, the address 10.77.0.4:7789 and the disk /dev/sdb")
	w.edit(toBeta, "on delta { node-id 3; address 10.77.0.4:7789; volume 0 { device minor 1; disk /dev/sdb; meta-disk internal; } }\n"+toBeta+toDelta, alpha)
	w.edit("disk none;", "disk /dev/sdc; meta-disk internal;", alpha)
	gamma.Disk(1).Grow(40, 0)
	w.refuses(alpha, "apply demo --yes", "changes several nodes at once", "Add delta", "Give gamma the disk")
	w.edit("disk /dev/sdc; meta-disk internal;", "disk none;", alpha)
	w.apply(alpha, "")
	w.endLoad()
	w.expectNodes(four)
}

func TestApply_LostNodes(t *testing.T) {
	machines := freshMachinesWith(t, native.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, LastingVotes: true})
	w := newWorkshopOf(newReaderOf(t, machines), threeNodes)
	alpha, beta, gamma := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	const wanted = "alpha:/dev/sdb gamma:none delta:/dev/sdb"
	beta.Run("mv", "/etc/ssh/authorized", "/etc/ssh/away")
	w.refuses(alpha, "apply demo --yes "+wanted, "beta cannot be reached through ssh, but it runs")
	beta.Run("mv", "/etc/ssh/away", "/etc/ssh/authorized")

	// beta misses writes, and then the only disk that has them is lost.
	beta.Run("urbdadm", "down", "demo")
	write(t, alpha, 1, 20*mib, noise(1, 4096))
	w.lose(alpha)
	beta.Run("urbdadm", "up", "demo")
	w.refuses(beta, "apply demo --yes beta:/dev/sdb gamma:none delta:/dev/sdb", "without alpha")
	w.refuses(beta, "destroy demo --yes", "alpha cannot be reached", "--without alpha")
	w.regain(alpha)
	w.await(alpha, "the promotion", "urbdadm primary demo && urbdadm wait-sync demo")

	w.startLoad(1)
	w.lose(beta)
	expectOrder(t, w.apply(gamma, wanted), "1. Remove beta, which the other nodes have lost", "2. Add delta")

	// The old file of beta is no reason to touch the others.
	w.regain(beta)
	w.refuses(beta, "apply demo --yes", "beta has been removed from demo")
	w.refuses(alpha, "apply demo --yes beta:none "+wanted, "run 'urbdadm destroy demo' there")
	expectText(t, w.on("beta", "urbdadm destroy demo --yes"), "beta is no longer a node of demo")

	// gamma is installed anew, so it has another key than the others remember.
	alpha.Run("grep", `"gamma"`, "/var/lib/urbd/peers/demo.json")
	w.cutPower(gamma)
	gamma.Shell("rm -rf /etc/urbd.* /run/urbd/node-key.json /var/lib/urbd/* " + enabledLink)
	gamma.Boot()
	expectText(t, w.apply(alpha, wanted), "Set gamma up anew, with node-id 2")
	w.endLoad()
	w.expectNodes(wanted)
}

func TestApply_Pair(t *testing.T) {
	w := newWorkshop(t, "alpha:/dev/sdb beta:/dev/sdb", "alpha", "beta", "gamma")
	alpha, beta, gamma := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	for _, line := range []string{"node-id 0;", "node-id 1;", `connection-mesh { hosts "alpha" "beta"; }`} { // DRBD 8.4 has none of them.
		w.edit(line, "", alpha, beta)
	}
	w.startLoad(1)
	w.apply(alpha, "alpha:/dev/sdb gamma:/dev/sdb")
	if file := w.fileOf(gamma); strings.Contains(file, "quorum majority") || !strings.Contains(file, "auto-promote no;") {
		t.Errorf("a pair has got other options:\n%s", file)
	}

	// The disk of gamma dies, and an empty one gets its name.
	gamma.Shell("urbdadm detach --force demo; dd if=/dev/zero of=/dev/sdb bs=1M count=32 oflag=direct")
	const wanted = "alpha:/dev/sdb gamma:/dev/sdb beta:none"
	expectText(t, w.apply(beta, wanted), "1. Make /dev/sdb on gamma a new copy", "gets 'quorum majority'")
	w.awaitRecord()

	// The Primary's own disk is replaced, and the meta data of gamma move.
	w.apply(alpha, "alpha:/dev/sdc gamma:/dev/sdb beta:none --meta-disk gamma:/dev/sdc")
	w.endLoad()
	w.expectNodes("alpha:/dev/sdc gamma:/dev/sdb beta:none")
	expectText(t, gamma.Run("urbdadm", "sh-md-dev", "demo"), "/dev/sdc")
}

//urbd:short
func TestDestroy(t *testing.T) {
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma")
	alpha, beta, gamma := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	data := noise(1, mib)
	write(t, alpha, 1, 0, data)
	if out, err := gamma.Exec(time.Minute, "yes\n", command("destroy demo")...); err != nil || out.Status == 0 || !strings.Contains(out.Stderr, "Answer 'demo'") {
		t.Fatalf("answered with yes: %+v, %v", out, err)
	}

	// On beta the name stands for a resource with another disk, and then the resource has another name.
	file := w.fileOf(beta)
	w.edit("/dev/sdb", "/dev/sdc", beta)
	expectText(t, alpha.Fails(command("destroy demo --yes --wipe")...).Stderr, "demo may be another resource on beta")
	put(t, beta, resourceFile, file, 0o600)
	beta.Run("urbdsetup", "rename-resource", "demo", "other")
	expectText(t, alpha.Fails(command("destroy demo --yes --wipe")...).Stderr, "has it under another name")
	beta.Run("urbdsetup", "rename-resource", "other", "demo")

	// On beta the resource shares the main file with something else.
	const rest = "# mine\nglobal { usage-count no; }\n"
	put(t, beta, "/etc/urbd.conf", rest+w.fileOf(beta), 0o640)
	beta.Shell("rm -r /etc/urbd.d; chmod 640 /etc/urbd.conf")
	put(t, gamma, "/var/lib/urbd/scrub/demo/1.1.2.blocks", "saved", 0o600)
	expectText(t, gamma.Fails(withBreak(t, gamma, 3, "destroy demo --yes")...).Stderr, "repeat the same command here")
	expectText(t, w.on("gamma", "echo demo | urbdadm destroy demo"), "gamma still has blocks of the volume in /var/lib/urbd/scrub/demo~")
	gamma.Shell("grep saved /var/lib/urbd/scrub/demo~*/1.1.2.blocks")
	expectText(t, beta.Shell("cat /etc/urbd.conf; stat -c %a /etc/urbd.conf; ! urbdadm dump demo; rm /etc/urbd.conf"), rest, "640")
	w.Each(w.expectClean)
	for _, n := range w.Nodes[:2] {
		expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(0), mib), data)
	}

	w.on("alpha", "urbdadm init demo --overwrite alpha --overwrite beta "+threeNodes+" && urbdadm wait-sync demo")
	w.lose(gamma)
	// beta is as if the resource had just got its name in the configuration.
	beta.Run("urbdadm", "down", "demo")
	put(t, beta, "/var/lib/urbd/scrub/demo/1.1.1.blocks", "saved", 0o600)
	if err := (statefile.Roots{statefile.VarLib: beta.Root("/var/lib/urbd")}).Rename("demo", "former", nil); err != nil {
		t.Fatal(err)
	}
	w.on("alpha", "urbdadm destroy demo --yes --wipe --without gamma")
	beta.Shell("! find /var/lib/urbd | grep -e former -e blocks")
	for _, n := range w.Nodes[:2] {
		w.expectClean(n)
		expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(0), 32*mib), make([]byte, 32*mib))
	}
}
