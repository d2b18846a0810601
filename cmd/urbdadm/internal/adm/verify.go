package adm

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/prose"
)

// This file has "verify": which pairs of disks it compares, and how --wait turns their results into an exit code.

// The exit codes of "verify --wait".
const (
	exitVerifyDiffers    = 1
	exitVerifyIncomplete = 2
)

// A verify is asked for its progress at growing intervals, so that its end is noticed within a twentieth of its time.
const (
	firstVerifyPause   = 20 * time.Millisecond
	longestVerifyPause = time.Second
)

// verifyCalls composes a verify for each volume and peer, and leaves out those where one of the two nodes has no disk.
// If that leaves nothing of what the user has named, the calls stay, and the daemon says why it refuses them.
// DRBD's tool leaves out nothing.
func (a *app) verifyCalls(t target) []*call {
	words := a.passOn()
	if a.has("wait") && !a.has("start") { // Otherwise the verify would go on where an earlier one has stopped.
		words = append(words, "--start=0")
	}
	var all, withDisks []*call
	for _, v := range t.volumes() {
		for _, k := range t.links() {
			c := setup(t.res.Name, "verify", append([]string{t.res.Name, peerID(k), itoa(v.VNR)}, words...)...)
			all = append(all, c)
			if theirs := k.Peer.Volume(v.VNR); !v.Diskless() && theirs != nil && !theirs.Diskless() {
				withDisks = append(withDisks, c)
			}
		}
	}
	if len(withDisks) == 0 && !a.meansAll() || a.underDRBDName() && !a.has("wait") {
		return all
	}
	return withDisks
}

// verifyAndWait verifies one target after the other. A difference outranks all other results, because it needs a decision.
func (a *app) verifyAndWait(cmd *command, targets []target) int {
	var codes []int
	for _, t := range targets {
		calls := a.verifyCalls(t)
		a.warnOfUnusedWords(cmd, t, calls)
		if len(calls) == 0 && !a.meansAll() {
			codes = append(codes, exitVerifyIncomplete)
		}
		// A verify that runs already may have another range, so its result is not the one that was asked for.
		_, _ = a.awaitVerifies(t.res.Name, calls) // If the daemon does not answer, the calls say so.
		var begun []*call
		for _, c := range calls {
			code := a.do(c)
			a.explainDown(cmd, c, code)
			codes = append(codes, code)
			if code == 0 {
				begun = append(begun, c)
			}
		}
		r, err := a.awaitVerifies(t.res.Name, begun)
		if err != nil {
			fmt.Fprintf(a.stderr, "The result of the verify of %s is not known: %v\n", t.name, err)
			a.advise(nextStep(err, "See what has happened with 'urbdadm health', and repeat the command."))
			codes = append(codes, exitVerifyIncomplete)
			continue
		}
		for _, c := range begun {
			codes = append(codes, a.reportVerify(r, c))
		}
	}
	if slices.Contains(codes, exitVerifyDiffers) {
		return exitVerifyDiffers
	}
	return slices.Max(append(codes, 0))
}

// awaitVerifies waits until no verify runs on the volumes and peers of the calls, and returns the resource as it is then.
func (a *app) awaitVerifies(name string, calls []*call) (*control.Resource, error) {
	if len(calls) == 0 {
		return nil, nil
	}
	progress := terminal.NewLine(a.stderr)
	defer progress.Set("")
	for began := time.Now(); ; {
		running, err := client.ExamineNamed(name)
		if err != nil {
			return nil, err
		}
		r := control.FindResource(running, name)
		if r == nil {
			return nil, refusal.Because("%s is not up", name).Then("Bring it up with 'urbdadm up %s', and repeat the command.", name)
		}
		isRunning, left := false, uint64(0)
		for _, c := range calls {
			if _, p := verifiedBy(r, c); p != nil && p.Info.ReplState.Verifying() {
				isRunning, left = true, max(left, p.Stats.OVLeft)
			}
		}
		if !isRunning {
			return r, nil
		}
		progress.Set(fmt.Sprintf("The verify of %s has %s to go.", name, prose.Sectors(left)))
		time.Sleep(min(max(time.Since(began)/20, firstVerifyPause), longestVerifyPause))
	}
}

// verifiedBy returns the peer and the volume of a call, NAME RESOURCE ID VOLUME. The volume is nil if the daemon lacks either.
func verifiedBy(r *control.Resource, c *call) (peer string, _ *control.PeerDevice) {
	k := r.Connection(uint32(c.peer()))
	volume, err := strconv.Atoi(c.args[3])
	if k == nil || err != nil {
		return c.args[2], nil
	}
	return k.Net.Name, k.PeerDevice(uint32(volume))
}

// reportVerify prints the result of a verify that has ended, and returns its exit code.
func (a *app) reportVerify(r *control.Resource, c *call) (code int) {
	peer, p := verifiedBy(r, c)
	if p == nil {
		p = &control.PeerDevice{}
	}
	text := "The disks are equal."
	switch f := &p.Facts; {
	case f.VerifyFound != 0:
		code, text = exitVerifyDiffers, prose.Sectors(f.VerifyFound)+" differ."
		if !f.VerifyIsComplete || f.VerifySkipped != 0 {
			text += " Not all blocks were compared."
		}
	case !f.VerifyIsComplete:
		code, text = exitVerifyIncomplete, "The verify was cut short."
	case f.VerifySkipped != 0:
		code, text = exitVerifyIncomplete, prose.Sectors(f.VerifySkipped)+" were skipped, because they could not be read or were being written. The rest is equal."
	case a.has("start") || a.has("stop"):
		text = "The disks are equal in that range."
	}
	if code != 0 {
		text += " See: urbdadm health " + r.Name
	}
	fmt.Fprintf(a.stdout, "%s:%s/%s: %s\n", r.Name, peer, c.args[3], text)
	return code
}
