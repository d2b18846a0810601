package health

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
)

// This file adapts the advice to a witness, which is one program with one folder on a machine that may have nothing
// else of urbd. A witness has no urbdadm, no configuration, no /var/lib/urbd and no port of the resource.

const askWitness = "The witness has a log of its own, which is 'journalctl -u urbd-witness' there under systemd."

func (j *checker) isWitness(name string) bool {
	return slices.ContainsFunc(j.r.Connections, func(c control.Connection) bool { return c.Net.Name == name && c.Net.Witness != "" })
}

// dropWitnessCommands removes from a finding the commands that would run on the witness, which has none of those
// programs.
func (j *checker) dropWitnessCommands(f *Finding) {
	kept := slices.DeleteFunc(slices.Clone(f.Commands), func(c Command) bool { return j.isWitness(c.Node) })
	if len(kept) < len(f.Commands) {
		f.Next = strings.Replace(f.Next, adviceText("", f.Commands), adviceText(askWitness, kept), 1)
		f.Commands = kept
	}
}

// voteFolders says where some nodes keep their votes.
func (j *checker) voteFolders(names []string) string {
	var folders []string
	servers := slices.DeleteFunc(slices.Clone(names), j.isWitness)
	if len(servers) > 0 {
		folders = append(folders, "/var/lib/urbd on "+prose.List(servers, "and"))
	}
	if len(servers) < len(names) {
		folders = append(folders, "the folder of the witness")
	}
	return prose.List(folders, "and")
}

// witnessRemedy says what to do about a link to the witness that is down.
func witnessRemedy(c *control.Connection) remedy {
	const ifLost = " If it is lost, start another one, and give that to 'urbdadm apply' with --witness."
	switch cause := c.Facts.Cause; {
	case cause == state.CauseWitnessRefuses || cause == state.CauseWitnessSilent:
		return remedies[cause]
	case isStandAlone(c):
		return remedy{commands: connectAgain}
	case c.Net.Witness == "calls": // The option has this word in place of an address.
		return remedy{do: "Check that the witness runs, and that it can reach this node." + ifLost}
	}
	return remedy{do: "Check that the witness runs, and that it can be reached at " + c.Net.Witness + "." + ifLost}
}

// witnessOnServer warns of a witness that would be lost together with a server.
func (j *checker) witnessOnServer() {
	for i := range j.r.Connections {
		c := &j.r.Connections[i]
		if !c.Facts.IsLocalWitness && !c.Facts.HostsWitness {
			continue
		}
		f, host := Finding{Kind: NoFailOver, Level: Warning, Doing: doingNothing}, j.Node
		if c.Facts.HostsWitness {
			host = c.Net.Name
		}
		f.Reason = "The witness runs on " + host + ", so that machine has two of the three votes."
		f.Risk = "If " + host + " fails, the other server cannot go on."
		f.Advise("Start a witness on a third machine, and give that to 'urbdadm apply " + j.r.Name + "' with --witness.")
		j.add(f)
	}
}
