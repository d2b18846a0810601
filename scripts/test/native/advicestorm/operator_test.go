package advicestorm

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
)

// The operator reads health, and looks only at the hardware that a finding names. There the operator sees what is broken,
// and whether a machine is lost for good. No command is typed that health or a refusal has not named.

func (s *site) health(m *machine) (report health.NodeReport) {
	s.t.Helper()
	text, _ := m.TrySh("urbdadm health --json")
	if err := json.Unmarshal([]byte(text), &report); err != nil {
		s.t.Fatalf("%s: health: %v\n%s", m.Name, err, text)
	}
	return report
}

func findingsOf(report health.NodeReport) (all []health.Finding) {
	for _, r := range report.Resources {
		all = append(all, r.Findings...)
	}
	return all
}

// operate returns when health has nothing to say on any node but what is past, and the service writes.
func (s *site) operate() {
	s.t.Helper()
	lab.Eventually(s.t, 2*timeout, "a whole cluster by the advice of health", func() (complaints error) {
		time.Sleep(time.Second) // The operator's own pace.
		for _, m := range s.askable() {
			complaints = errors.Join(complaints, s.consult(m))
		}
		return complaints
	})
	for _, t := range s.troubles {
		if t.repair != nil || len(s.lost()) > 0 {
			s.t.Fatalf("health says OK on all nodes beside the %s of %v", t.what, t.names)
		}
	}
	s.await("the service of a whole cluster", s.goesOn())
	for _, t := range s.troubles {
		if t.healed.IsZero() {
			t.healed = time.Now()
		}
	}
}

// lost returns the total losses of machines that are still nodes.
func (s *site) lost() []*trouble {
	return slices.DeleteFunc(slices.Clone(s.troubles), func(t *trouble) bool {
		return t.sort != totalLoss || !t.healed.IsZero() || t.machines[0].IsOn() || !slices.Contains(s.nodes, t.machines[0])
	})
}

// consult does what one node advises, and returns its complaints.
func (s *site) consult(m *machine) (complaints error) {
	report := s.health(m)
	for _, text := range report.Problems {
		complaints = errors.Join(complaints, fmt.Errorf("%s: %s", m.Name, text))
	}
	s.obey(report.Commands)
	for _, f := range findingsOf(report) {
		if f.IsRecent {
			continue
		}
		complaints = errors.Join(complaints, fmt.Errorf("%s: %s: %s %s", m.Name, f.Kind, f.Reason, f.Next))
		for _, t := range s.standing() {
			if s.isNamedBy(t, m, f) {
				s.repair(t)
			}
		}
		if slices.ContainsFunc(s.lost(), func(t *trouble) bool { return s.isNamedBy(t, m, f) }) {
			s.takeLastResort(m, f.Next)
		} else {
			s.obey(f.Commands)
		}
	}
	return complaints
}

// obey leaves out the commands that only show something.
func (s *site) obey(commands []health.Command) {
	for _, c := range commands {
		isChange := c.Args[0] == "systemctl" || c.Args[0] == "urbdadm" && !c.IsReferral() && c.Args[1] != "doctor"
		if m := s.machine(c.Node); m == nil {
			s.t.Fatalf("health names a machine that does not exist: %v", c)
		} else if isChange && m.IsOn() {
			s.typeIn(m, strings.Join(c.Args, " "))
		}
	}
}

// typeIn runs a command that may be refused, because the cluster may have changed since it was advised.
func (s *site) typeIn(m *machine, command string) (said string, isDone bool) {
	said, status := m.TrySh(command)
	s.note("the operator types on %s: %s (exit code %d)", m.Name, command, status)
	s.counts["commands of the operator"]++
	if status != 0 {
		s.t.Log(said)
	}
	return strings.Join(strings.Fields(said), " "), status == 0
}

var forcing = regexp.MustCompile(`run '(urbdadm primary --force db)' on (\w+)`)

// takeLastResort follows the advice for machines that do not come back.
func (s *site) takeLastResort(m *machine, advice string) {
	if found := forcing.FindStringSubmatch(advice); found != nil {
		s.typeIn(s.machine(found[2]), found[1])
	} else if strings.Contains(advice, "'urbdadm apply db' all nodes") {
		s.replaceLost(m)
	}
}

// replaceLost has spare machines take the places of the lost ones. A spare one may have the name of a lost one.
func (s *site) replaceLost(survivor *machine) {
	for _, t := range s.lost() {
		gone := t.machines[0]
		spares := slices.DeleteFunc(slices.Clone(s.all), func(m *machine) bool { return m != gone && slices.Contains(s.nodes, m) })
		spare := spares[s.r.IntN(len(spares))]
		spare.Shell("rm -rf /etc/urbd.* /etc/systemd/system /var/lib/drbd/* " + folder + "/*; blkdiscard -fz /dev/sdb")
		spare.Boot()
		s.nodes[slices.Index(s.nodes, gone)] = spare
		if s.isWitness(spare) {
			s.startWitness(spare)
		}
	}
	s.await("the service on the last disk", s.goesOn())
	terms, command := s.ledger.terms(), "urbdadm apply db "+s.layout()
	said, isDone := s.typeIn(survivor, command)
	if strings.Contains(said, "Replace the witness first") {
		first := "urbdadm apply db " + s.witnessOptions()
		said, _ = s.typeIn(survivor, first)
		if strings.Contains(said, "add --force") {
			s.typeIn(survivor, first+" --force")
		}
		said, isDone = s.typeIn(survivor, command)
	}
	if !isDone {
		s.t.Fatalf("the advice has led to a refusal: %s", said)
	}
	s.await("the service after apply", s.goesOn())
	if s.ledger.terms() != terms {
		s.t.Fatal("apply has interrupted the service")
	}
}
