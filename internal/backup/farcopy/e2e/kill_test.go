package e2e

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// The receiver is killed behind a real ssh, in the middle of a backup.
func TestReceiverIsKilled(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 16, Wire: true})
	const backup = "urbdadm backup demo far:/srv/backup"
	expectNewest := func(sum string) {
		t.Helper()
		s.restoreNewest()
		expect(t, s.far.Sh("urbdadm backup --check /srv/backup; cksum </srv/restored.img"), sum)
	}
	first := fill(s.alpha, "1M")
	s.beta.Sh(backup)

	second := fill(s.alpha, "12M")
	s.beta.Wire().SetLink(s.far.Wire(), fault.Line{MBit: 4})
	sender := s.beta.Start("backup", s.beta.Enter("sh", "-c", backup+" 2>/run/said; echo exit code $? >>/run/said")...)
	lab.Eventually(t, timeout, "the first blocks of the second state", func() error {
		if text, code := s.far.TrySh("du -sm /srv/backup/layers | { read mib _; echo $mib MiB; test $mib -gt 2; }"); code != 0 {
			return errors.New(text)
		}
		return nil
	})
	s.far.Sh("kill -KILL $(pidof urbdadm)") // The machine has its own process ids.
	s.beta.Wire().SetLink(s.far.Wire(), fault.Line{})
	sender.Done(timeout)
	expect(t, s.beta.Sh("cat /run/said"), "far", "exit code 1")
	expectNewest(first)

	s.beta.Sh(backup)
	expectNewest(second)
}
