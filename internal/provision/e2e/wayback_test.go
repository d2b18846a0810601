package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/transport/ktls"
)

const threeDisks = "alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb"

// reinstall makes a fresh machine of a node.
func (w *workshop) reinstall(n *native.Node) {
	w.cutPower(n)
	n.Shell("rm -rf /etc/urbd.* /var/lib/urbd/*; blkdiscard -fz /dev/sdb")
	n.Boot()
}

// Two of three nodes are lost for good. The last disk is forced, and apply makes a whole cluster of it.
func TestApply_FromTheLastDisk(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string
		lose          func(*workshop, *native.Node)
	}{
		"three disks are installed anew":  {threeDisks, threeDisks, (*workshop).reinstall},
		"other machines take their place": {threeNodes, "alpha:/dev/sdb delta:/dev/sdb epsilon:/dev/sdb", func(w *workshop, n *native.Node) { w.lose(n) }},
	} {
		t.Run(name, func(t *testing.T) {
			machines := []string{"alpha", "beta", "gamma", "delta", "epsilon"}
			if c.before == c.after {
				machines = machines[:3]
			}
			w := newWorkshop(t, c.before, machines...)
			alpha := w.Nodes[0]
			data := noise(1, 4096)
			write(t, alpha, 1, 16*mib, data)
			if c.before != c.after { // A Primary would outlast the loss of one node after the other.
				w.await(alpha, "the demotion", "urbdadm secondary demo")
			}
			c.lose(w, w.Nodes[1])
			c.lose(w, w.Nodes[2])
			w.await(alpha, "the loss of quorum", "urbdsetup status demo | grep -q quorum:no")
			w.refuses(alpha, "apply demo --yes "+c.after, "no quorum", "urbdadm primary --force demo")
			alpha.Run("urbdadm", "primary", "--force", "demo")

			w.startLoad(1)
			expectText(t, w.apply(alpha, c.after), "no disk yet")
			w.endLoad()
			w.awaitRecord()
			w.expectNodes(c.after)
			expectText(t, alpha.Run("urbdsetup", "show", "demo"), "quorum-minimum-redundancy")
			expectBlock(t, alpha, 16*mib, data)
		})
	}
}

// The last disk has missed a write. Only commands that health names are used.
func TestHealthLeadsBackFromAnOldDisk(t *testing.T) {
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma")
	alpha, beta, gamma := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	data := noise(1, 4096)
	write(t, alpha, 1, 16*mib, data)
	beta.Run("urbdadm", "down", "demo")
	write(t, alpha, 1, 16*mib, noise(2, 4096))
	w.reinstall(alpha)
	w.reinstall(gamma)
	beta.Run("urbdadm", "up", "demo")

	awaitOutput(t, beta, "urbdadm health demo", "run 'urbdadm primary --force demo' on beta")
	beta.Run("urbdadm", "primary", "--force", "demo")
	awaitOutput(t, beta, "urbdadm health demo", "give 'urbdadm apply demo' all nodes")
	w.primary = beta
	w.apply(beta, threeNodes)
	w.awaitRecord()
	expectBlock(t, beta, 16*mib, data)
}

func TestNewStart_OnOneMachine(t *testing.T) {
	w := newWorkshop(t, "alpha:/dev/sdb beta:/dev/sdb", "alpha", "beta", "gamma")
	alpha := w.Nodes[0]
	data := noise(1, 4096)
	write(t, alpha, 1, 16*mib, data)
	alpha.Run("urbdadm", "backup", "demo", "/var/backups/demo")
	w.refuses(alpha, "apply demo --yes alpha:/dev/sdb", "all nodes that it shall have")
	alpha.Run("urbdadm", "destroy", "demo", "--wipe", "--yes")

	expectText(t, alpha.Run(command("init demo alpha:/dev/sdb --from /var/backups/demo --yes")...), "One node has no second copy", "It has the only copy")
	expectBlock(t, alpha, 16*mib, data)
	w.startLoad(1)
	w.apply(alpha, threeNodes)
	w.endLoad()
	w.awaitRecord()
	w.expectNodes(threeNodes)
	expectBlock(t, alpha, 16*mib, data)
}

// What the daemon would refuse is refused before a file is written.
func TestOptionsAreCheckedFirst(t *testing.T) {
	w := &workshop{reader: newReader(t, "alpha", "beta")}
	alpha := w.Nodes[0]
	const line = "init demo alpha:/dev/sdb beta:/dev/sdb --yes --option "
	w.refuses(alpha, line+"tls=no --option require-encryption=yes", "contradict each other")
	w.refuses(alpha, line+"protocol=A --option allow-two-primaries=yes", "Protocol C required")
	w.refuses(alpha, line+"verify-alg=rot13", "verify-alg rot13 is not one of")
	alpha.Run(command(line + "tls=no")...)
	if file := w.fileOf(alpha); strings.Contains(file, "require-encryption") {
		t.Errorf("the file demands encryption:\n%s", file)
	}
	wrong, why := "tls no; require-encryption yes;", "contradict each other"
	if ktls.Available() != nil {
		wrong, why = "tls yes;", "needs the kernel's TLS"
	}
	w.edit("tls no;", wrong, alpha)
	w.refuses(alpha, "apply demo --yes", why)
	w.refuses(alpha, "--dry-run apply demo", why)
}

// After "go install" systemd runs, and has no units of urbd.
func TestInit_WithoutUnits(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	c.Each(func(n *native.Node) { servicelab.StartManager(t, n.Node, nil) })
	expectText(t, c.Nodes[0].Run(initCommand("demo alpha:/dev/sdb beta:/dev/sdb --yes")...), "Without the units of urbd", "alpha is Primary")
}
