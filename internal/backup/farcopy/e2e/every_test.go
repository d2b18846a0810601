package e2e

import (
	"errors"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// awaitHealth waits until health has some words on a machine.
func awaitHealth(t *testing.T, m *servicelab.Machine, words string) {
	t.Helper()
	lab.Eventually(t, timeout, m.Name+": "+words, func() error {
		if text, _ := m.TrySh("urbdadm health -v demo"); !strings.Contains(strings.Join(strings.Fields(text), " "), words) {
			return errors.New(text)
		}
		return nil
	})
}

func (s site) expectNoSchedule() {
	s.cluster.Each(func(m *servicelab.Machine) {
		m.Sh("if systemctl is-enabled urbd-backup@demo || systemctl is-active urbd-backup@demo || ls /etc/urbd.d/demo.backup.json || ls /run/urbd/backup/*; then exit 1; fi")
	})
}

func TestEvery(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta, gamma, far := s.alpha, s.beta, s.gamma, s.far
	expectState := func(on *servicelab.Machine, sum, sender string) {
		t.Helper()
		if got := awaitState(t, on); got != sender {
			t.Fatalf("%s has sent the state, want %s", got, sender)
		}
		s.restoreNewest()
		expect(t, far.Sh("cksum </srv/restored.img"), sum)
	}

	for options, reason := range map[string]string{
		"far:/srv/backup --every soon":                   "is no period",
		"far:/srv/backup --every 30":                     "is no period",
		"far:/srv/backup --every 1ms":                    "is no period",
		"far:/srv/backup --every 999d":                   "is no period",
		"backups --every 30s":                            "whole path",
		"far:/absent/backup --every 30s":                 "/absent",
		"far:/proc/backup --every 30s":                   "No schedule was changed",
		"far:/srv/backup --every 30s --force":            "does not go with",
		"far:/srv/backup --every off":                    "only the resource",
		"--every 30s":                                    "folder",
		"far:/srv/backup --without beta":                 "--every",
		"far:/srv/backup --every 30s --without nobody":   "has no node",
		"nowhere:/srv/backup --every 30s":                "without a password",
		"far:/srv/backup --every 30s </dev/null":         "was not confirmed",
		"far:/srv/backup --every 1d --dry-run && exit 1": "Plan to back demo up",
	} {
		refused(t, alpha, "urbdadm backup demo "+options, reason)
	}
	s.expectNoSchedule()

	t.Log("The Secondary sends, and both nodes know of it.")
	commands, _ := manual(t, "Keep a far copy", 3)
	asPrinted := strings.Replace(commands[0], "vault:/var/backups/demo", "far:/srv/backup", 1)
	setUp, health, remove := strings.Replace(asPrinted, "30s", "2s --keep-last 5", 1), commands[1], commands[2]
	expect(t, alpha.Sh(asPrinted), "retention policy is --keep-last 12 --keep-minutely 30 --keep-hourly 24 --keep-daily 7 ", "only watches")
	expect(t, gamma.Sh(setUp), "End the backup to far:/srv/backup every 30s", "is set up")
	expectState(alpha, fill(alpha, "8M"), "beta")
	expect(t, alpha.Sh(health+" || test $? = 1"), "The newest backup in far:/srv/backup is") // The votes of a lab are in memory.
	expect(t, beta.Sh("urbdadm health --json || :"), `"newest": `, `"sender": "beta"`)
	expect(t, alpha.Sh("urbdadm backup demo --list"), "retention policy is --keep-last 5 ")
	alpha.Sh("urbdadm backup demo --check; urbdadm restore demo /srv/own.img; rm /srv/own.img")

	t.Log("The node without a disk knows of it too, and asks its peers if it cannot reach the folder.")
	gamma.Sh("printf 'Host far\\nPort 1\\n' >>/etc/ssh/ssh_config")
	awaitState(t, gamma)
	awaitHealth(t, gamma, "ok: backup:")

	t.Log("The command can be repeated, and completes what is missing.")
	const invocation = "systemctl show -p InvocationID urbd-backup@demo"
	before := beta.Sh(invocation)
	alpha.Sh("systemctl disable --now urbd-backup@demo; " + setUp + "; systemctl is-enabled urbd-backup@demo; systemctl is-active urbd-backup@demo")
	expect(t, beta.Sh(invocation), before)

	t.Log("An error is shown for as long as it lasts.")
	far.Sh("systemctl stop ssh")
	awaitHealth(t, beta, "The backup to far:/srv/backup has failed on this node")
	far.Sh("systemctl start ssh")
	expectState(beta, fill(alpha, "1M"), "beta")
	awaitHealth(t, beta, "ok: backup:")

	t.Log("Whenever health calls the backup good, it restores.")
	brieflyStorm(t, s, alpha, setUp)

	t.Log("The Primary takes over from a dead sender, and keeps the job.")
	beta.CutPower()
	far.Sh("systemctl restart ssh") // A backup that was under way would hold the folder for two minutes.
	expectState(alpha, fill(alpha, "2M"), "alpha")
	beta.Boot()
	s.cluster.AwaitWhole(demo)
	expectState(beta, fill(alpha, "1M"), "alpha")

	t.Log("A sender that is cut off sends no old data, and the new Primary takes over.")
	// In the other order alpha and gamma could go on together for a moment, and leave beta's disk behind.
	alpha.Sh("urbdadm disconnect --force --yes demo:gamma; urbdadm disconnect --force --yes demo:beta")
	lab.Eventually(t, timeout, "the promotion", func() error {
		if text, code := beta.TrySh("urbdadm primary demo"); code != 0 {
			return errors.New(text)
		}
		return nil
	})
	expectState(alpha, fill(beta, "3M"), "beta")
	alpha.Sh("urbdadm secondary demo; urbdadm connect demo")
	s.cluster.AwaitWhole(demo)

	t.Log("A removal leaves the states, and nothing else.")
	expect(t, gamma.Sh(remove), "is no longer repeated")
	expect(t, alpha.Sh(remove), "No backup of demo is repeated")
	s.expectNoSchedule()

	t.Log("A folder's name is text, apply carries the schedule along, and destroy ends the backup.")
	gamma.Sh("sed -i '/^Host far/,$d' /etc/ssh/ssh_config")
	alpha.Sh(`urbdadm backup demo 'far:/srv/a "%n$(b); c' --every 1h --without beta --without gamma`)
	lab.Eventually(t, timeout, "a state in that folder", func() error {
		if text, code := far.TrySh(`urbdadm backup --check '/srv/a "%n$(b); c'`); code != 0 {
			return errors.New(text)
		}
		return nil
	})
	expect(t, alpha.Sh("urbdadm apply demo alpha:/dev/sdb beta:none gamma:/dev/sdb"), "gamma has got the repeated backup")
	awaitHealth(t, gamma, "ok: backup:")
	awaitHealth(t, beta, "ok: backup:")
	expect(t, alpha.Sh("urbdadm destroy demo --yes"), "End the repeated backup")
	s.expectNoSchedule()
	s.restoreNewest()

	t.Log("A new start with the old names does not pass the old states off as its own.")
	alpha.Sh("urbdadm init demo alpha:/dev/sdb gamma:/dev/sdb --overwrite alpha --overwrite gamma; urbdadm wait-sync demo")
	refused(t, alpha, asPrinted, "not of this cluster's data", "Nothing was changed")
}
