package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

func TestRollbackWithoutAServiceIsAnAlarmOnlyIfInterrupted(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta := s.alpha, s.beta
	fill(alpha, "1M")
	alpha.Sh("urbdadm snapshot demo kept --to /srv/own")
	fill(alpha, "4K")
	// The agent that writes stands still at its first write.
	alpha.Sh(inBackground + "strace -f -o /dev/null -e trace=writev -e inject=writev:signal=STOP:when=1 urbdadm rollback demo kept --yes")
	beta.Sh("until urbdadm health demo | grep -q -e 'is being restored' -e 'has not ended'; do sleep 0.2; done")
	for _, m := range s.cluster {
		if text, _ := m.TrySh("urbdadm health demo"); strings.Contains(text, "CRITICAL") {
			t.Errorf("during the rollback %s says:\n%s", m.Name, text)
		}
	}
	alpha.Sh(`for pid in $(cat /sys/fs/cgroup/system.slice/command.service/cgroup.procs); do
			if ls -l /proc/$pid/fd | grep -q rollback-demo.lock; then kill -KILL $pid; fi
		done; while systemctl -q is-active command; do sleep 0.1; done`)
	for _, m := range s.cluster {
		refused(t, m, "urbdadm health demo", "CRITICAL", "has not ended")
	}
}
