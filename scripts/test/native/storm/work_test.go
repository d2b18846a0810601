package storm

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file has the rounds of planned work, and checks what they cost the application. jobs_test.go has the kinds of
// work.

// longestStall is how long planned work may keep one request waiting.
const longestStall = 4 * time.Second

// alarm finds the handlers that tell an administrator of a failure in a daemon's log.
var alarm = regexp.MustCompile(`handler=(quorum-lost|pri-\S+|\S*split-brain|local-io-error|fence-peer|out-of-sync)`)

// work is one job of an administrator, beside a service that has to go on undisturbed.
type work struct {
	*cluster
	r       *rand.Rand
	service *application

	prepare map[*member]func() // What has to be done on a node before its adjust.
	away    *member            // It is nil while all nodes are there.
	comeUp  func()             // It ends the absence of away.
	missed  bool               // The turn of away to be adjusted has passed.
}

// workAsPlanned is a round of up to three jobs. It leaves the cluster with one volume.
func (c *cluster) workAsPlanned() {
	r := rand.New(rand.NewPCG(c.seed, uint64(c.round)))
	c.serviceOn(oneOf(r, c.members...))
	for left := 1 + r.IntN(3); (left > 0 || c.volumes > 1) && !c.t.Failed(); {
		w := &work{cluster: c, r: r, service: c.runningService(), prepare: map[*member]func(){}}
		if w.service == nil {
			c.fail("no service runs in a cluster that is whole:%s", c.picture())
			return
		}
		job := (*work).removeVolume
		if left > 0 {
			job = oneOf(r, jobs...)
		}
		w.service.slowest.Store(0)
		if job(w) {
			left--
			w.finish()
		}
	}
}

func (c *cluster) runningService() *application {
	for _, m := range c.members {
		if a := m.application.Load(); a != nil && !a.stopping.Load() {
			return a
		}
	}
	return nil
}

// begin names the job, and the node that it is about, if any. One time in three it sends a node away first, if the others can do without it.
func (w *work) begin(job string, subject *member) {
	w.count("planned work: " + job)
	w.note("planned work: %s: %v", job, subject)
	others := w.except(w.service.node, subject)
	if m := oneOf(w.r, others...); w.r.IntN(3) == 0 && w.canSpare(m) && w.mayStop(m) {
		w.sendAway(m)
	}
}

func (w *work) mayStop(m *member) bool { return m.try("urbdadm", "may-stop") }

// mayLeaveInOrder reports whether may-stop agrees, or advises to take the resource down first.
func (w *work) mayLeaveInOrder(m *member) bool {
	ok, said := m.tell("urbdadm", "may-stop", native.Resource)
	said = strings.Join(strings.Fields(said), " ")
	reasons := strings.Count(said, "reason:")
	return ok || reasons > 0 && reasons == strings.Count(said, "leaves in order first")
}

// sendAway has a node leave in order, lose its power, or lose its network and run on.
func (w *work) sendAway(m *member) {
	w.count("planned work with one node away")
	w.away = m
	switch w.r.IntN(3) {
	case 0:
		w.must(m, "down")
		w.comeUp = func() {}
	case 1:
		w.powerOff(w.r.Uint64(), m)
		w.comeUp = func() {
			m.Reconnect()
			m.boot()
		}
	case 2:
		w.comeUp = w.spoil([]*member{m}, slices.DeleteFunc(slices.Clone(w.machines), func(o *member) bool { return o == m }), dead, true)
	}
	w.awaitLoss(m)
}

// awaitLoss waits until the other nodes have gone on without a node. The stall that this takes is
// the price of a failure, and not of the work.
func (w *work) awaitLoss(lost *member) {
	for _, m := range w.except(lost) {
		until(lab.Scale(stuckAfter), func() bool { return lost.diskSeenBy(m, m.status()) == "" })
	}
	w.awaitService()
	w.service.slowest.Store(0)
}

// bringBack ends the absence of the node that is away, if there is one. A node that is down
// comes up by adjust.
func (w *work) bringBack() {
	m := w.away
	if m == nil {
		return
	}
	w.note("%s comes back", m.name)
	w.away = nil
	w.comeUp()
	if w.missed {
		w.adjust(m)
	} else {
		w.must(m, "adjust") // It still has its old configuration.
	}
}

// bringBackAsItWas ends the absence of a node with its old configuration, in which it still reaches
// the source of its resync. If the node has missed its turn, it is adjusted after meanwhile has run.
func (w *work) bringBackAsItWas(meanwhile func()) {
	late, missed := w.away, w.missed
	w.missed = false
	w.bringBack()
	meanwhile()
	if missed && !w.t.Failed() {
		w.adjust(late)
	}
}

// adjustAll adjusts the members in a random order. Each of the extra steps comes somewhere between them.
func (w *work) adjustAll(extra ...func()) {
	steps := extra
	for _, m := range w.members {
		steps = append(steps, func() { w.adjust(m) })
	}
	w.r.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range steps {
		if w.t.Failed() {
			return
		}
		step()
		if w.r.IntN(2) == 0 { // Otherwise the next node is adjusted at once, as by a script.
			time.Sleep(between(w.r, 0, oneOf(w.r, 200, 1500)))
			w.awaitService()
		}
	}
}

// adjust gives a node the new configuration. With a node away, adjust may refuse a step that would
// cost quorum or the last good copy. It has to succeed when that node is back as it was.
func (w *work) adjust(m *member) {
	if m == w.away {
		w.missed = true
		return
	}
	m.WriteFile(confFile, m.configuration())
	if prepare := w.prepare[m]; prepare != nil {
		prepare()
	}
	ok, said := m.tell("urbdadm", "adjust", native.Resource)
	switch {
	case ok:
	case w.away != nil && strings.Contains(said, "Nothing was changed"):
		w.count("planned work that adjust refused until a node was back")
		w.bringBackAsItWas(func() { w.repeat(m, "adjust") })
	default:
		w.fail("%s: adjust has failed: %s%s", m.name, said, w.picture())
	}
}

// repeat gives a command until it succeeds: a node that has come back needs a while for its resync.
func (w *work) repeat(m *member, words ...string) {
	for end := time.Now().Add(lab.Scale(stuckAfter)); !m.adm(words...); time.Sleep(500 * time.Millisecond) {
		if time.Now().After(end) {
			w.fail("%s: %s is refused although all nodes are back:%s", m.name, words[0], w.picture())
			return
		}
	}
}

// must gives a command of urbdadm that has to succeed.
func (w *work) must(m *member, words ...string) {
	if !m.adm(words...) {
		w.fail("%s: %s has failed:%s", m.name, strings.Join(words, " "), w.picture())
	}
}

func (w *work) awaitService() {
	if !w.t.Failed() && !w.awaitWrites(lab.Scale(stuckAfter)) {
		w.fail("the service gets no write answered:%s", w.picture())
	}
}

// awaitWhole brings back the node that is away, and waits for the cluster without any further command.
func (w *work) awaitWhole() (ok bool) {
	if !w.t.Failed() {
		w.bringBack()
	}
	return !w.t.Failed() && w.heal()
}

// finish waits for the end of the job, and checks the result.
func (w *work) finish() {
	w.awaitWhole()
	a := w.service
	if stall := time.Duration(a.slowest.Load()); stall > lab.Scale(longestStall) {
		w.fail("a request of %v has waited for %v", a.service, stall)
	} else if stall > time.Second {
		w.count("planned work in which a request waited for more than a second")
	}
	w.log("the slowest request has taken %v", time.Duration(a.slowest.Load()))
	if a.failed.Load() || a.node.application.Load() != a || a.node.status().Role != "Primary" {
		w.fail("%v has seen an error, or has lost its Primary:%s", a.service, w.picture())
	}
	for _, m := range w.machines {
		if found := alarm.FindString(m.logOfRound()); found != "" {
			w.fail("%s has called a handler as if something had failed: %s", m.name, found)
		}
	}
}
