package advicestorm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

const (
	withWitness    = "witness"
	withTieBreaker = "tie-breaker"

	db      = "db"
	folder  = "/var/lib/urbd" // The witness has its folder below this one, so the same faults hit it.
	ways    = " --mail ops@example.org --url-file /etc/hook"
	period  = 500 * time.Millisecond // The servers look so often for news.
	timeout = 2 * time.Minute
)

type machine = servicelab.Machine

// A site is the resource db on three machines, with two spare ones and the machine of the backups.
type site struct {
	t          *testing.T
	r          *rand.Rand
	hasWitness bool

	all   servicelab.Machines // All but vault.
	nodes servicelab.Machines // The two servers, and then the third vote.
	vault *machine
	token string

	troubles []*trouble
	ledger   *ledger
	mail     *inbox
	posts    *inbox
	counts   map[string]int
}

func newSite(t *testing.T, layout string, seed uint64) *site {
	s := &site{t: t, r: rand.New(rand.NewPCG(seed, 0)), hasWitness: layout == withWitness, ledger: &ledger{},
		mail: &inbox{way: "mail"}, posts: &inbox{way: "URL"}, counts: map[string]int{}}
	images, err := os.MkdirTemp("/var/tmp", "urbd-folders-") // health warns of votes that are kept in memory.
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(images) })
	all := servicelab.Install(t, lab.New(t, lab.Options{Nodes: []string{"alpha", "beta", "gamma", "delta", "epsilon", "vault"}, DiskMB: 16}), "../../../..")
	s.all, s.nodes, s.vault = all[:5], slices.Clone(all[:3]), all[5]
	for _, m := range all {
		s.furnish(m, images)
	}
	append(slices.Clone(s.nodes), s.vault).Each((*machine).Boot)
	s.all.WatchAddress(servicelab.Address)
	t.Cleanup(s.report)

	if s.hasWitness {
		s.startWitness(s.nodes[2])
	}
	s.nodes[0].Sh("urbdadm init db --yes " + s.layout() + `; urbdadm wait-sync db; urbdadm may-stop --wait
		urbdadm service db --yes --unit app --address ` + servicelab.Address + "/24; urbdadm backup db vault:/srv/backup --every 5s --yes")
	s.startClerks()
	s.operate()
	s.nodes[0].Sh("urbdadm notify" + ways)
	return s
}

func (s *site) furnish(m *machine, images string) {
	// Programs start in the test's working directory, which may lie below /var/tmp.
	m.Shell(fmt.Sprintf(`mkfs.ext4 -q -b 4096 -m 0 %[1]s/%s 16M; mount -o loop,nobarrier,nodelalloc %[1]s/%[2]s %s
		mount -t tmpfs -o mode=1777 own /var/tmp; mkdir -p "$PWD"`, images, m.Name, folder))
	unit := func(command string) string {
		return "[Service]\nEnvironment=PATH=" + os.Getenv("PATH") + "\nExecStart=\nExecStart=/usr/bin/env " + command + "\n"
	}
	m.PutUnit("app.service", unit("gateway"))
	m.PutUnit("witness.service", unit("urbd witness --state "+folder+"/witness")+"Restart=always\nRestartSec=1\n[Install]\nWantedBy=multi-user.target\n")
	m.PutUnit("urbd-notify.service.d/fast.conf", unit(fmt.Sprint("urbdadm notifier --period ", period)))
	m.Put("/etc/hook", "http://"+httpAddress+"/hook\n")
	s.listen(m)
}

func (s *site) startWitness(m *machine) {
	const state = " --state " + folder + "/witness"
	s.token = strings.TrimSpace(m.Sh("urbd witness token site" + state))
	m.Sh("urbd witness notify" + state + ways + "; systemctl enable --now witness")
}

// layout returns the arguments by which init and apply get s.nodes.
func (s *site) layout() string {
	servers := s.nodes[0].Name + ":/dev/sdb " + s.nodes[1].Name + ":/dev/sdb "
	if s.hasWitness {
		return servers + s.witnessOptions()
	}
	return servers + s.nodes[2].Name + ":none"
}

func (s *site) witnessOptions() string { return "--witness " + s.nodes[2].Name + " --token " + s.token }

func (s *site) isWitness(m *machine) bool { return s.hasWitness && m == s.nodes[2] }

// peerName returns what the other nodes call a machine.
func (s *site) peerName(m *machine) string {
	if s.isWitness(m) {
		return "witness"
	}
	return m.Name
}

// askable returns the nodes that are on, and have urbdadm.
func (s *site) askable() servicelab.Machines {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(m *machine) bool { return !m.IsOn() || s.isWitness(m) })
}

func (s *site) note(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%s %s", time.Now().Format("15:04:05.0"), fmt.Sprintf(format, args...))
}

func (s *site) await(what string, look func() error) {
	s.t.Helper()
	lab.Eventually(s.t, timeout, what, look)
}

func (s *site) report() {
	if s.t.Failed() {
		for _, m := range s.askable() {
			text, _ := m.TrySh("urbdsetup status --verbose; urbdadm health db")
			s.t.Logf("%s says:\n%s", m.Name, text)
		}
		for _, n := range s.posts.all() {
			s.t.Log(n)
		}
	}
	s.counts["answered writes"], s.counts["news by mail"], s.counts["news to the URL"] = s.ledger.mark().answered, len(s.mail.all()), len(s.posts.all())
	for _, what := range slices.Sorted(maps.Keys(s.counts)) {
		s.t.Logf("%6d %s", s.counts[what], what)
	}
}
