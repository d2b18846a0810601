package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// serviceHeading begins the part of the first steps that needs systemd.
const serviceHeading = "Make it a service"

// machinesWithSystemd returns alpha, beta and gamma with urbd installed. A mount on dir gets a stand-in for ublk.
func machinesWithSystemd(t *testing.T, dir string, diskMB int, prepare func(*servicelab.Machine)) servicelab.Machines {
	native.NeedCell(t)
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB}), "../../..")
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk(dir)
		prepare(m)
		m.Boot()
	})
	return all
}

// followOn types the commands of a section, after asTyped has fitted them to this machine.
func followOn(t *testing.T, all servicelab.Machines, s section, asTyped *strings.Replacer) {
	t.Helper()
	for _, step := range s.steps {
		m := all[slices.IndexFunc(all, func(m *servicelab.Machine) bool { return m.Name == step.node })]
		command := asTyped.Replace(step.command)
		if strings.Contains(command, "/dev/drbd1") {
			command = "systemctl start volume; " + command + "; systemctl stop volume"
		}
		expectText(t, m.Sh(command), step.output...)
	}
}

func TestManual_FirstService(t *testing.T) {
	all := machinesWithSystemd(t, "/srv/demo", 16, func(*servicelab.Machine) {})
	alpha, beta := all[0], all[1]
	alpha.Sh(`urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none; urbdadm wait-sync demo; mkdir /run/files; printf 'hello\nagain\n' >/run/files/hello
		systemctl start volume; mkfs.ext4 -q -d /run/files /dev/drbd1; systemctl stop volume; urbdadm move demo beta`)
	sections := sectionsOf(t, "first-steps.md")
	sections = sections[slices.IndexFunc(sections, func(s section) bool { return s.heading == serviceHeading }):]
	if len(sections) != 2 {
		t.Fatalf("the test knows two sections about the service, and the page has %d", len(sections))
	}
	followOn(t, all, sections[0], strings.NewReplacer())
	beta.Cut()
	alpha.AwaitPhase("demo", servicefile.Running)
	followOn(t, all, sections[1], strings.NewReplacer())
	beta.AwaitPhase("demo", servicefile.Standby)
	if mounts := beta.Sh("cat /proc/mounts"); strings.Contains(mounts, "/srv/demo") {
		t.Errorf("beta has not unmounted:\n%s", mounts)
	}
}

func TestManual_Service(t *testing.T) {
	version := servicelab.PostgresVersion(t)
	all := machinesWithSystemd(t, "/srv/db", 64, func(m *servicelab.Machine) {
		m.ConfigurePostgres("localhost")
		m.Shell("mount -t tmpfs -o mode=755 own /var/lib/postgresql")
	})
	all[0].InitDatabase("/var/lib/postgresql/" + version)
	for _, s := range sectionsOf(t, "service.md") {
		followOn(t, all, s, strings.NewReplacer("15", version))
	}
}
