package e2e

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// awaitMatch repeats a script until its output matches a pattern, in which a space stands for any white space.
func awaitMatch(t *testing.T, m *servicelab.Machine, script, pattern string) {
	t.Helper()
	wanted := regexp.MustCompile("(?s)" + strings.ReplaceAll(pattern, " ", `\s+`))
	lab.Eventually(t, time.Minute, m.Name+"# "+script+": "+pattern, func() error {
		if text, _ := m.TrySh(script); !wanted.MatchString(text) {
			return errors.New(text)
		}
		return nil
	})
}

// awaitFailure waits until a machine names a reason for the last failure of the service.
func awaitFailure(m *servicelab.Machine, reason string) {
	m.Await(db, "the failure '"+reason+"'", func(s servicefile.Status) bool { return strings.Contains(s.Failure, reason) })
}

func TestStandbyAndHistory(t *testing.T) {
	all := withApp(t)
	alpha, beta, gamma := all[0], all[1], all[2]
	alpha.Sh("urbdadm service db --mount /srv/db --unit app")
	const dropIn = "/etc/systemd/system/app.service.d/test.conf"
	for _, c := range []struct{ breakIt, fix, says string }{
		{"systemctl mask app", "systemctl unmask app", "app.service is masked"},
		{`printf '[Unit]\nRequires=gone.service\n[Service]\nUser=gone\nExecStart=\nExecStart=/usr/bin/gone\n' >` + dropIn + `; systemctl daemon-reload
			echo '/dev/sdc /srv/db/ ext4 defaults' >>/etc/fstab`, "rm " + dropIn + " /etc/fstab; systemctl daemon-reload",
			"in /etc/fstab.*needs the unit gone.service.*program /usr/bin/gone.*user gone"},
		{"mkdir -p /srv/db; mount -t tmpfs other /srv/db", "umount /srv/db", "something is mounted on /srv/db"},
	} {
		beta.Sh(c.breakIt)
		awaitMatch(t, beta, "urbdadm health", "not fit for the service.*"+c.says)
		awaitMatch(t, beta, "urbdadm move db", c.says+".*Nothing was changed")
		awaitMatch(t, alpha, "urbdadm may-stop", "^No.*On beta:.*"+c.says)
		awaitMatch(t, alpha, "urbdadm health", "No other node could take the service over")
		beta.Sh(c.fix)
	}
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")
	beta.Sh("systemctl stop urbd-promoter@db")
	awaitMatch(t, alpha, "urbdadm may-stop", "^No.*No promoter is ready on beta")
	beta.Sh("systemctl start urbd-promoter@db")
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")

	growBelowTheService(t, all, alpha)

	t.Log("The history outlives the nodes that had the service.")
	all.AwaitWhole(db)
	awaitMatch(t, alpha, "urbdadm may-stop", "^Yes")
	gamma.Sh("urbdadm move db beta")
	beta.Sh("systemctl kill -s KILL app")
	const story = `has moved 3 times.*to grow the volume\nalpha [^\n]*has moved it\nbeta [^\n]*app.service[^\n]*\nalpha [^\n]*(lost its power)[^\n]*\nbeta [-0-9]+ [:0-9]+\n$`
	awaitMatch(t, gamma, "urbdadm service db history", "has moved 2 times")
	awaitMatch(t, gamma, "cat /var/lib/urbd/service-history/db.json", `"moves": 2`)
	alpha.AwaitPhase(db, servicefile.Running)
	all.AwaitWhole(db)
	alpha.CutPower()
	awaitMatch(t, gamma, "urbdadm service db history --without alpha --without beta", story)
	awaitMatch(t, beta, "cat /run/urbd/service/db/status.json", `"moves": 3`)
	awaitMatch(t, beta, "urbdadm health db", "in use by the service")

	t.Log("A node whose boot has not ended is waited for.")
	alpha.Boot()
	alpha.PutUnit("urbd@db.service.d/late.conf", "[Service]\nExecStartPre=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.1; done'\n")
	all.AwaitWhole(db)
	alpha.Sh("systemctl daemon-reload; systemctl stop urbd@db; systemctl --no-block start urbd@db")
	awaitMatch(t, alpha, "urbdadm health", "has not finished starting urbd@db")
	waiter := alpha.Start("wait-sync", alpha.Enter("sh", "-c", "urbdadm wait-sync db 2>&1 && echo in sync")...)
	waiter.AwaitLog("Waiting until systemd")
	alpha.Sh("touch /run/go")
	waiter.AwaitLog("in sync")

	t.Log("No node starts the service on half of a restored volume.")
	const restore = "urbdadm restore /srv/backup db --yes"
	beta.Sh("urbdadm service db stop")
	awaitMatch(t, beta, "urbdadm primary db; urbdadm backup db /srv/backup", "States in the folder")
	refused(t, beta, "strace -f -o /dev/null -e trace=writev -e inject=writev:signal=KILL:when=1 "+restore)
	refused(t, alpha, "urbdadm service db resume", "has only a part")
	awaitMatch(t, beta, "urbdadm secondary db; echo demoted", "^demoted")
	all[:2].Each(func(m *servicelab.Machine) { // So it is when a node was down while the service was stopped.
		m.Sh(`sed -i 's/"checksum":"[0-9a-f]*",//; s/"stopped"/"run"/' ` + servicefile.Path(db))
		m.Await(db, "a refusal", func(s servicefile.Status) bool {
			return s.Mode == servicefile.Run && strings.Contains(s.Blocker, "has only a part")
		})
		expect(t, m.Sh("urbdadm role db"), "Secondary")
	})
	beta.Sh("urbdadm primary db; " + restore)
	all.AwaitService(db)
}
