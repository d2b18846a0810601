package e2e

import (
	"os"
	"slices"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The inbox also serves as the proxy, through which alone the URL can be reached.
func TestTheUnitSendsTheTest(t *testing.T) {
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta"}, DiskMB: 16}), "../../..")
	alpha, beta, box := all[0], all[1], &inbox{t: t}
	all.Each(func(m *servicelab.Machine) {
		m.PutUnit("urbd-notify.service.d/own.conf", "[Service]\nExecStart=\nExecStart=/usr/bin/env urbdadm notifier --period 250ms\n"+
			"Environment=IN_UNIT=yes RES_OPTIONS=timeout:1 PATH="+os.Getenv("PATH")+"\n")
		m.Put("/etc/hook", "# ops\nhttp://hook.invalid/"+token+"\n")
		m.Put("/etc/proxy", "http://ann:"+token+"@"+address+"\n")
		m.Put("/etc/page", "#!/bin/sh\ntest \"$IN_UNIT\" = yes\n")
		m.Boot()
		m.Sh("chmod +x /etc/page")
		box.listen(m)
	})
	alpha.Sh("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb; urbdadm wait-sync demo")

	alpha.Sh("urbdadm notify --url-file /etc/hook --program /etc/page")
	says(t, alpha, "http_proxy=http://"+address+" urbdadm notify test", 1, "beta has sent a test to the program /etc/page. Messages do not use the proxy of this login")
	if got := box.with(""); len(got) > 0 {
		t.Fatalf("the login has sent %q", got)
	}

	says(t, alpha, "urbdadm notify --url-file /etc/hook --proxy-file /etc/proxy", 0, "through a proxy")
	says(t, alpha, "urbdadm notify test", 0, "beta has sent a test to the URL")
	if got := box.with("test"); !slices.Equal(got, []string{"urbd on alpha: test", "urbd on beta: test"}) {
		t.Errorf("the tests are %q", got)
	}
	beta.Sh("urbdadm detach demo")
	box.await("appeared")

	beta.Sh("systemctl stop urbd-notify")
	says(t, alpha, "urbdadm notify test", 1, "the unit urbd-notify has sent no test")
	beta.Sh("systemctl start urbd-notify")
	says(t, beta, "urbdadm notify test; journalctl -u urbd-notify; cat /run/urbd/notify*.json", 0, "beta has sent a test")
	beta.Sh("systemctl kill --signal=KILL urbd-notify; urbdadm notify off")
	all.Each(func(m *servicelab.Machine) { m.Sh(hasNoMessages) })
}
