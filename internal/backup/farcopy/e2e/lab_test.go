package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	demo    = "demo"
	volume  = "'nbd+unix:///?socket=/run/urbd/nbd/1.sock'" // It is for a shell.
	timeout = 90 * time.Second
)

// site is the resource demo with its Primary alpha, its Secondary beta and the tie-breaker gamma. far has no daemon.
type site struct {
	alpha, beta, gamma, far *servicelab.Machine
	cluster                 servicelab.Machines
}

func newSite(t testing.TB, o lab.Options) site {
	native.NeedCell(t)
	o.Nodes = []string{"alpha", "beta", "gamma", "far"}
	all := servicelab.Install(t, lab.New(t, o), "../../../..")
	all.Each(func(m *servicelab.Machine) {
		m.StandInForUblk("/srv/db")
		// Programs start in the test's working directory, which may lie below /var/tmp.
		m.Shell(`mount -t tmpfs -o mode=1777 own /var/tmp && mkdir -p "$PWD"`)
		m.Boot()
	})
	all[0].Sh("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:none; urbdadm wait-sync demo")
	all[:3].AwaitWhole(demo)
	return site{all[0], all[1], all[2], all[3], all[:3]}
}

// fill writes random data to the first bytes of the volume. It returns the checksum of the whole volume.
func fill(primary *servicelab.Machine, size string) string {
	return primary.Sh("head -c " + size + " /dev/urandom | nbdcopy --flush - " + volume + "; nbdcopy " + volume + " - | cksum")
}

func expect(t testing.TB, text string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Fatalf("%q is missing in:\n%s", want, text)
		}
	}
}

func refused(t testing.TB, m *servicelab.Machine, script string, wanted ...string) (code int) {
	t.Helper()
	text, code := m.TrySh(script)
	if code == 0 {
		t.Fatalf("%s has succeeded:\n%s", script, text)
	}
	expect(t, text, wanted...)
	return code
}

// manual returns the commands of a section of the page on backups, without their prompts, and its script.
func manual(t testing.TB, heading string, count int) (commands []string, script string) {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	for _, found := range regexp.MustCompile(`(?m)^[a-z]+# (.*)$`).FindAllStringSubmatch(text, -1) {
		commands = append(commands, found[1])
	}
	if len(commands) != count {
		t.Fatalf("the test knows %d commands below %q, and the page has %q", count, heading, commands)
	}
	_, script, _ = strings.Cut(text, "```sh\n")
	script, _, _ = strings.Cut(script, "```")
	return commands, script
}

// statusOn returns what the unit of a machine has said last, or the zero value. Its dates are by the true clock.
func statusOn(m *servicelab.Machine) (s farcopy.Status) {
	text, _ := os.ReadFile(m.Path(farcopy.RunDir + "/demo.json"))
	_ = json.Unmarshal(text, &s)
	if s.Written.IsZero() {
		return s
	}
	return s.Shifted((time.Since(s.Written) - (servicefile.Now() - s.At)).Round(time.Minute))
}

// awaitState waits until a machine knows of a backup that is taken from now on, and returns its sender.
func awaitState(t testing.TB, m *servicelab.Machine) (sender string) {
	t.Helper()
	return awaitStatus(t, m).Sender
}

func awaitStatus(t testing.TB, m *servicelab.Machine) (s farcopy.Status) {
	t.Helper()
	from := time.Now()
	lab.Eventually(t, timeout, m.Name+": a new state", func() error {
		if s = statusOn(m); !s.Newest.After(from) {
			return fmt.Errorf("its status is %+v", s)
		}
		return nil
	})
	return s
}

// restoreNewest writes the newest backup to /srv/restored.img on far.
func (s site) restoreNewest() {
	s.far.Sh("rm -f /srv/restored.img; urbdadm restore /srv/backup /srv/restored.img")
}
