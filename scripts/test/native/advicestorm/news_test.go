package advicestorm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/scripts/lab"
)

// A piece is one piece of news, as it has arrived.
type piece struct {
	sender              string
	at, since           time.Time
	change              alerts.Change
	kind, about, reason string
}

func (p piece) String() string {
	return fmt.Sprintf("%s %s: %s %s (%s) since %s: %s", p.at.Format("15:04:05.0"), p.sender, p.change, p.kind, p.about, p.since.Format(time.TimeOnly), p.reason)
}

// sameTrouble has the kinds that tell of the same trouble as another one, seen from elsewhere.
var sameTrouble = map[string]string{"not-connected": "absent", "no-primary": "absent", "not-up": "absent", "peer-old-data": "old-data", "peer-no-disk": "no-disk"}

func familyOf(kind string) string {
	if family := sameTrouble[kind]; family != "" {
		return family
	}
	return kind
}

func (p piece) topic() string { return familyOf(p.kind) + " " + p.about }

// ofBusyHost are the kinds that the load of the test's own host can cause at any time.
var ofBusyHost = []string{"slow-disk", "slow-peer", "io-waits"}

// explains reports whether a finding may have begun because of the trouble.
func (t *trouble) explains(p piece) bool {
	const lag = 20 * time.Second // A witness polls every 15 seconds, and a server's poll may be from before the repair.
	isMeanwhile := !p.since.Before(t.began.Truncate(time.Second)) && (t.healed.IsZero() || p.since.Before(t.healed.Add(lag)))
	isAboutIt := p.about == "" || slices.ContainsFunc(t.names, func(name string) bool { return name == p.sender || strings.Contains(p.about, name) })
	return isMeanwhile && (isAboutIt && slices.Contains(t.kinds, familyOf(p.kind)) || slices.Contains(t.ofAnyNode, familyOf(p.kind)))
}

// hides reports whether the trouble may have kept the sender of a piece from knowing of an earlier one.
func (t *trouble) hides(earlier, p piece) bool {
	isMeanwhile := t.began.Before(p.at) && (t.healed.IsZero() || t.healed.After(earlier.at))
	hasEarlier, hasLater := slices.Contains(t.names, earlier.sender), slices.Contains(t.names, p.sender)
	switch t.sort {
	case brokenLink:
		return isMeanwhile && hasEarlier && hasLater && earlier.sender != p.sender
	case powerCut, totalLoss:
		return isMeanwhile && (hasEarlier || hasLater)
	}
	return false
}

// judgeNews finds the pieces that should not have come. path has the nodes on which the service has written.
func judgeNews(all []piece, troubles []*trouble, path []string) (wrong error) {
	last := map[string]piece{}
	for _, p := range all {
		topic := p.topic()
		if p.change == alerts.Happened {
			topic = p.reason // It has the number of the move.
		}
		earlier, isKnown := last[topic]
		last[topic] = p
		isRepeated := isKnown && (p.change == earlier.change || p.change == alerts.Appeared && earlier.change == alerts.Worse)
		switch {
		case isRepeated && p.change != alerts.Worse && !slices.ContainsFunc(troubles, func(t *trouble) bool { return t.hides(earlier, p) }):
			wrong = errors.Join(wrong, fmt.Errorf("%v\n\trepeats %v", p, earlier))
		case p.change == alerts.Happened:
			if len(path) == 0 || !slices.Contains(path[1:], p.about) {
				wrong = errors.Join(wrong, fmt.Errorf("%v\n\tis no move of the service, which was on %v", p, path))
			}
		case p.change == alerts.Lasts, p.change != alerts.Appeared && !isKnown: // No site lives for a day, and no way fails.
			wrong = errors.Join(wrong, fmt.Errorf("%v\n\tfollows no earlier message", p))
		case p.change != alerts.Appeared, slices.Contains(ofBusyHost, p.kind):
		case !slices.ContainsFunc(troubles, func(t *trouble) bool { return t.explains(p) }):
			wrong = errors.Join(wrong, fmt.Errorf("%v\n\thas no cause", p))
		}
	}
	return wrong
}

// believed returns the last piece of each trouble that the reader of an inbox takes to last.
func (b *inbox) believed() map[string]piece {
	open := map[string]piece{}
	for _, p := range b.all() {
		if p.change.IsEnd() {
			delete(open, p.topic())
		} else if p.change != alerts.Happened {
			open[p.topic()] = p
		}
	}
	return open
}

// awaitTold waits until the readers of both inboxes know of one of some topics.
func (s *site) awaitTold(topics ...string) {
	s.t.Helper()
	for _, b := range []*inbox{s.mail, s.posts} {
		s.await("a message by "+b.way, func() error {
			open := b.believed()
			if !slices.ContainsFunc(topics, func(topic string) bool { _, has := open[topic]; return has }) {
				return fmt.Errorf("none tells of %q", topics)
			}
			return nil
		})
	}
	s.counts["troubles whose messages were awaited"]++
}

// awaitMoveTold waits until the last move in both inboxes is the last one of the service.
func (s *site) awaitMoveTold() {
	s.t.Helper()
	for _, b := range []*inbox{s.mail, s.posts} {
		s.await("the last move by "+b.way, func() error {
			path := s.ledger.path()
			told := path[0]
			for _, p := range b.all() {
				if p.change == alerts.Happened {
					told = p.about
				}
			}
			if told != path[len(path)-1] {
				return fmt.Errorf("the service seems to be on %s, and its way was %v", told, path)
			}
			return nil
		})
	}
}

// awaitEndsTold waits until the readers of both inboxes believe in no trouble that health does not have. Nobody can
// tell the end of what only a lost machine has known. A witness keeps its real pace, at which an end may take an hour.
func (s *site) awaitEndsTold() {
	s.t.Helper()
	const longestCalm = 256 * period
	lab.Eventually(s.t, longestCalm+timeout, "the ends of all troubles", func() (open error) {
		time.Sleep(time.Second) // Each look runs health on all nodes.
		present := []string{"site-dark", "witness-folder"}
		for _, m := range s.askable() {
			for _, f := range findingsOf(s.health(m)) {
				present = append(present, familyOf(string(f.Kind)))
			}
		}
		for _, b := range []*inbox{s.mail, s.posts} {
			for _, p := range b.believed() {
				isOrphan := slices.ContainsFunc(s.troubles, func(t *trouble) bool {
					return t.sort == totalLoss && t.began.After(p.at) && slices.Contains(t.names, p.sender)
				})
				if !isOrphan && !slices.Contains(present, familyOf(p.kind)) {
					open = errors.Join(open, fmt.Errorf("by %s: %v", b.way, p))
				}
			}
		}
		return open
	})
}

//urbd:short
func TestJudgeOfNews(t *testing.T) {
	at := func(seconds int64) time.Time { return time.Unix(1000+seconds, 0) }
	full := &trouble{sort: badFolder, names: []string{"beta"}, kinds: []string{"votes-unwritable"}, began: at(10), healed: at(20)}
	cut := &trouble{sort: brokenLink, names: []string{"alpha", "beta"}, began: at(10), healed: at(20)}
	says := func(sender string, change alerts.Change, about string, since int64) piece {
		return piece{sender: sender, at: at(since + 1), since: at(since), change: change, kind: "votes-unwritable", about: about}
	}
	told := says("alpha", alerts.Appeared, "beta", 11)
	for want, c := range map[string]struct {
		news     []piece
		troubles []*trouble
	}{
		"<nil>":      {[]piece{told, says("beta", alerts.Appeared, "beta", 12), says("beta", alerts.Ended, "beta", 12)}, []*trouble{full, cut}},
		"repeats":    {[]piece{told, says("beta", alerts.Appeared, "beta", 12)}, []*trouble{full}},
		"no cause":   {[]piece{says("alpha", alerts.Appeared, "gamma", 11)}, []*trouble{full}},
		"has no":     {[]piece{says("alpha", alerts.Appeared, "beta", 5)}, []*trouble{full}},
		"no earlier": {[]piece{says("alpha", alerts.Ended, "beta", 11)}, []*trouble{full}},
		"is no move": {[]piece{says("alpha", alerts.Happened, "beta", 11)}, nil},
	} {
		if got := fmt.Sprint(judgeNews(c.news, c.troubles, []string{"alpha"})); !strings.Contains(got, want) {
			t.Errorf("the verdict is %q, and lacks %q", got, want)
		}
	}
}
