package e2e

import (
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

func TestView(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 32})
	beta := s.beta
	sum := fill(s.alpha, "24M")

	t.Log("The commands of the manual copy the volume.")
	commands, _ := manual(t, "Read a frozen view with other programs", 2)
	for _, command := range commands {
		beta.Sh(command)
	}
	expect(t, beta.Sh("cksum </srv/demo.img"), sum)
	expect(t, beta.Sh("qemu-img compare /srv/demo.img /srv/demo.qcow2"), "identical")

	t.Log("What is written meanwhile is not in the view, on either node.")
	s.alpha.Put("/etc/overwrite", "head -c 24M /dev/urandom | nbdcopy --flush - "+volume)
	const overwrite = "ssh alpha sh /etc/overwrite; "
	expect(t, beta.Sh(`urbdadm view demo -- sh -ec '`+overwrite+`nbdinfo --map "$URBD_VIEW_0"; nbdcopy "$URBD_VIEW" - | cksum'`), sum, "data")
	sum = fill(s.alpha, "1M")
	expect(t, s.alpha.Sh(`urbdadm view demo -- sh -ec '`+overwrite+`nbdcopy "$URBD_VIEW" - | cksum'`), sum)

	t.Log("A view that fails says so, and the volume goes on.")
	for script, words := range map[string][]string{
		`urbdadm view demo --scratch /srv --scratch-limit 1M -- sh -c '` + overwrite + `nbdcopy "$URBD_VIEW" null:; true'`: {"Input/output error", "scratch"},
		`urbdadm view demo -- sh -c 'systemctl reload urbd; nbdcopy "$URBD_VIEW" null:; true'`:                             {"Input/output error", "the view has failed"},

		"setpriv --reuid postgres --regid postgres --clear-groups urbdadm view demo -- true": {"root"},
		"ssh gamma urbdadm view demo -- true":                                                {"disk"},
		"urbdadm view other -- true":                                                         {"other"},
		"urbdadm view demo":                                                                  {"give a resource and a command"},
		"urbdadm view demo/0 -- true":                                                        {"write 'demo'"},
		"urbdadm view demo --scratch /absent -- true":                                        {"/absent"},
		"urbdadm view demo --scratch-limit much -- true":                                     {"is no size"},
	} {
		if code := refused(t, beta, script, words...); code != 125 {
			t.Errorf("%s: exit code %d", script, code)
		}
		s.cluster.AwaitWhole(demo)
	}
	expect(t, beta.Sh(`urbdadm view demo -- sh -c '! setpriv --reuid postgres --regid postgres --clear-groups nbdinfo "$URBD_VIEW"'`), "Permission denied")
	if code := refused(t, beta, "urbdadm view demo -- sh -c 'exit 3'"); code != 3 {
		t.Errorf("the exit code 3 has become %d", code)
	}
	beta.Sh("! ls -d /run/urbd-view-*")

	t.Log("A view that is killed is not in the way of the next one.")
	refused(t, beta, `urbdadm view demo -- sh -c 'kill -KILL $PPID'`)
	sum = fill(s.alpha, "1M")
	expect(t, beta.Sh(`urbdadm view demo -- sh -c 'nbdcopy "$URBD_VIEW" - | cksum'`), sum)
}
