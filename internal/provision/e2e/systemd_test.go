package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// The test follows the unit of a resource through init, health and destroy, beside a systemd that is process 1.
func TestTheUnitOfAResource(t *testing.T) {
	all := machinesWithSystemd(t, "/srv/demo", 16, func(*servicelab.Machine) {})
	alpha, beta := all[0], all[1]
	const (
		setUp      = "urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none 2>&1"
		dropIns    = "/etc/systemd/system/urbd@demo.service.d"
		states     = "systemctl is-enabled urbd@demo || :; systemctl is-active urbd@demo || :"
		notEnabled = "that unit is not enabled"
	)
	health := func() string { return strings.Join(strings.Fields(alpha.Sh("urbdadm health || :")), " ") }

	beta.Sh("mkdir -p " + dropIns + `; printf '[Service]\nExecStartPre=/bin/false\n' >` + dropIns + "/test.conf")
	expectText(t, alpha.Sh("if "+setUp+"; then exit 1; fi"), "urbd@demo.service has ended with the result 'failed'")
	beta.Sh("rm -r " + dropIns)
	alpha.Sh(setUp + "; urbdadm wait-sync demo")
	expectText(t, beta.Sh(states), "enabled\nactive")

	if text := health(); strings.Contains(text, notEnabled) {
		t.Errorf("the unit is enabled, and health says: %s", text)
	}
	alpha.Sh("systemctl disable urbd@demo")
	expectText(t, health(), notEnabled)
	alpha.Sh("systemctl enable --runtime urbd@demo") // A boot forgets that.
	expectText(t, health(), notEnabled)
	alpha.Sh("systemctl disable --runtime urbd@demo; ln -s ../urbd@.service /etc/units/multi-user.target.wants/urbd@demo.service; systemctl daemon-reload")
	if text := health(); strings.Contains(text, notEnabled) {
		t.Errorf("a package has enabled the unit, and health says: %s", text)
	}

	alpha.Sh("echo demo | urbdadm destroy demo")
	expectText(t, beta.Sh(states), "disabled\ninactive")
}
