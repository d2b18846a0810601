package advicestorm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/health"
)

// live plays rounds until a time. Each third one loses two machines.
func (s *site) live(end time.Time) {
	s.t.Cleanup(func() {
		for _, b := range []*inbox{s.mail, s.posts} {
			if err := judgeNews(b.all(), s.troubles, s.ledger.path()); err != nil {
				s.t.Errorf("messages by %s:\n%v", b.way, err)
			}
		}
	})
	for round := s.r.IntN(3); time.Now().Before(end); round++ {
		s.counts["rounds"]++
		s.note("round %d: the service is on %s", s.counts["rounds"], s.holder().Name)
		if round%3 == 0 {
			s.loseTwo()
		} else {
			s.hideFaults()
		}
		s.operate()
		s.checkBackup()
		s.awaitMoveTold()
	}
	s.awaitEndsTold()
}

// loseTwo leaves one server. The other two machines go at once, or the cluster has time to get used to the first loss.
func (s *site) loseTwo() {
	doomed := []*machine{s.nodes[s.r.IntN(2)], s.nodes[2]}
	s.r.Shuffle(2, func(i, k int) { doomed[i], doomed[k] = doomed[k], doomed[i] })
	first := s.destroy(doomed[0])
	if s.r.IntN(2) == 0 {
		s.await("the service after one loss", s.goesOn())
		s.awaitTold(first.topics...)
	}
	second := s.destroy(doomed[1])
	s.awaitTold(first.topics...)
	s.awaitTold(second.topics...)
	for _, t := range []*trouble{first, second} {
		s.awaitNamed(t)
	}
}

// hideFaults injects one fault or two, and verifies what health and may-stop say while they last.
func (s *site) hideFaults() {
	order := s.r.Perm(3)
	plantings := []func() *trouble{
		func() *trouble { return s.spoilFolder(s.nodes[order[0]]) },
		func() *trouble { return s.spoilFolder(s.nodes[order[1]]) },
		func() *trouble { return s.cutLink(s.nodes[order[0]], s.nodes[order[2]]) },
		func() *trouble { return s.cutLink(s.nodes[order[2]], s.nodes[order[1]]) },
	}
	chosen := s.r.Perm(len(plantings))[:[]int{0, 1, 1, 1, 2, 2}[s.r.IntN(6)]]
	for _, i := range chosen {
		t := plantings[i]()
		s.awaitNamed(t)
		s.awaitTold(t.topics...)
		if t.sort == badFolder && s.isWitness(t.machines[0]) {
			s.awaitTold("witness-folder ")
		}
	}
	if len(chosen) < 2 {
		s.await("the service beside one fault", s.goesOn())
	}
	for range 2 {
		s.causePromisedLoss()
	}
}

func (s *site) awaitNamed(t *trouble) {
	s.t.Helper()
	s.await("a finding of the "+t.what, func() error {
		time.Sleep(period)
		for _, m := range s.askable() {
			if slices.ContainsFunc(findingsOf(s.health(m)), func(f health.Finding) bool { return s.isNamedBy(t, m, f) }) {
				return nil
			}
		}
		return errors.New("no node has one")
	})
}

// A promise says that the service does not need a machine.
type promise struct {
	by, words string
	spared    *machine
}

func (s *site) promises() (all []promise) {
	for _, m := range s.askable() {
		if _, status := m.TrySh("urbdadm may-stop"); status == 0 {
			all = append(all, promise{m.Name, "may-stop", m})
		}
		report := s.health(m)
		keepsQuorum := len(report.Resources) > 0 && strings.Contains(strings.Join(report.Resources[0].Notes, " "), "keeps it if ")
		for _, other := range s.nodes {
			if report.Level == health.OK {
				all = append(all, promise{m.Name, "health's OK", other})
			} else if keepsQuorum && other != m {
				all = append(all, promise{m.Name, "health's note on quorum", other})
			}
		}
	}
	return all
}

// causePromisedLoss stops a machine that is said to be dispensable, and boots it again. The manual gives a fault some
// seconds to reach all nodes, so a promise counts if it is given before and after three seconds' worth of writes.
func (s *site) causePromisedLoss() {
	earlier, answered := s.promises(), s.ledger.mark().answered
	for end := time.Now().Add(20 * time.Second); s.ledger.mark().answered < answered+60; time.Sleep(period) {
		if time.Now().After(end) { // Two faults may stop the service, and then no loss can.
			s.counts["times that hidden faults had stopped the service"]++
			return
		}
	}
	given := slices.DeleteFunc(s.promises(), func(p promise) bool { return !slices.Contains(earlier, p) })
	// The loss of the machine with the fault is the least telling one.
	bold := slices.DeleteFunc(slices.Clone(given), func(p promise) bool {
		return !slices.ContainsFunc(s.standing(), func(t *trouble) bool { return !slices.Contains(t.machines, p.spared) })
	})
	if len(bold) > 0 {
		given = bold
	}
	if len(given) == 0 {
		s.counts["times that nothing was promised"]++
		return
	}
	p := given[s.r.IntN(len(given))]
	what, stop := "power cut", (*machine).CutPower
	if p.words == "may-stop" && s.r.IntN(2) == 0 {
		what, stop = "shutdown", (*machine).Shutdown
	}
	t := s.switchOff(p.spared, what+" after "+p.words, stop)
	s.await(fmt.Sprintf("the service without %s, as %s on %s has promised", p.spared.Name, p.words, p.by), s.goesOn())
	s.awaitTold(t.topics...)
	s.repair(t)
}

// checkBackup waits until health knows of a state that is taken from now on, and restores the newest one.
func (s *site) checkBackup() {
	since, now := s.ledger.mark(), time.Now().Unix()
	s.await("a new state of the backup", func() error {
		time.Sleep(time.Second)
		report := s.health(s.nodes[0])
		if len(report.Resources) == 0 || report.Resources[0].Backup == nil || report.Resources[0].Backup.Newest <= now {
			return fmt.Errorf("health says %+v", report)
		}
		return nil
	})
	s.vault.Sh("rm -f /srv/restored; urbdadm restore /srv/backup /srv/restored")
	image, err := os.ReadFile(s.vault.Path("/srv/restored"))
	must(s.t, err)
	s.ledger.judge("the backup", image, since)
	must(s.t, s.ledger.verdict())
	s.counts["restored backups"]++
}
