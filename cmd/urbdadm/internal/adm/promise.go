package adm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/ondisk/votes"
)

// This file finds out whether a command line would end the promise, and has doctor's check of the votes.

// unfitQuorum returns the option quorum as a configuration has it if that value allows no record, and else "".
func unfitQuorum(value string) string {
	if value == "" || strings.EqualFold(value, "majority") {
		return ""
	}
	return "quorum " + value
}

// configuredQuorum returns the option quorum, or "" if the configuration leaves it out.
func configuredQuorum(t target) string {
	if value, isSet := t.res.Options.Get(config.Find(config.SectionOptions, "quorum")); isSet {
		return value
	}
	return ""
}

// unfitProtocol is unfitQuorum for the protocols of t's connections. If given is not empty, it overrides them.
func unfitProtocol(t target, given string) string {
	for _, k := range t.links() {
		configured, _ := k.Net.Get(config.Find(config.SectionNet, "protocol"))
		if protocol := cmp.Or(given, configured, "C"); !strings.EqualFold(protocol, "C") {
			return "protocol " + protocol
		}
	}
	return ""
}

// configuresPromise reports whether the configuration of t asks for the promise.
func configuresPromise(t target) bool {
	return t.res != nil && strings.EqualFold(configuredQuorum(t), "majority") && unfitProtocol(t, "") == ""
}

func harmOfOption(r *control.Resource, unfit string) []health.Harm {
	if unfit == "" {
		return nil
	}
	return health.HarmOfOption(r, unfit)
}

// lastOption returns the value that the lower tool takes for an option that may be given more than once.
func (a *app) lastOption(name string) string {
	for _, p := range slices.Backward(a.opts.passOn) {
		if p.name == name {
			return p.value
		}
	}
	return ""
}

// harmOfAdjust is also that of "up", which adjusts a resource that is up.
func (a *app) harmOfAdjust(t target, r *control.Resource) []health.Harm {
	unfit := unfitQuorum(configuredQuorum(t))
	if !a.has("skip-net") {
		unfit = cmp.Or(unfit, unfitProtocol(t, ""))
	}
	return append(harmOfOption(r, unfit), a.harmOfConnect(t, r)...)
}

func (a *app) harmOfResourceOptions(_ target, r *control.Resource) []health.Harm {
	return harmOfOption(r, unfitQuorum(a.lastOption("quorum")))
}

func (a *app) harmOfNetOptions(t target, r *control.Resource) []health.Harm {
	return harmOfOption(r, unfitProtocol(t, a.lastOption("protocol")))
}

func (a *app) harmOfConnect(_ target, r *control.Resource) []health.Harm {
	if !a.has("discard-my-data") || a.has("tentative") {
		return nil
	}
	return health.HarmOfDiscarding(r)
}

// harmOfRepair is that of "split-brain --keep".
func (a *app) harmOfRepair(_ target, r *control.Resource) []health.Harm {
	if a.option("keep") == "" {
		return nil
	}
	return health.HarmOfDiscarding(r)
}

func (a *app) harmOfNewGeneration(t target, r *control.Resource) []health.Harm {
	if !a.has("clear-bitmap") && !a.has("force-resync") {
		return nil
	}
	return health.HarmOfNewGeneration(r, uint32(t.only.VNR))
}

// voteFindings is doctor's check of the folder of the votes. It goes by what the daemon has seen, if one has answered.
func voteFindings(ofNode genl.ResourceFacts, running []control.Resource) (findings []machine.Finding) {
	seenBy := "the daemon"
	if ofNode.VoteFolder == "" {
		folder := votes.Dir(varLib, "")
		ofNode = genl.ResourceFacts{VoteFolder: varLib, VotesUnwritable: machine.WhyUnwritable(folder), VotesVolatile: machine.WhyVolatile(folder)}
		seenBy = "this command"
	}
	ofNode.VotesGone = false
	wrong := health.OfVoteFolder("", ofNode)
	for _, r := range running {
		wrong = append(wrong, health.OfVoteFolder(r.Name, genl.ResourceFacts{VoteFolder: ofNode.VoteFolder, VotesGone: r.Facts.VotesGone})...)
	}
	for _, f := range wrong {
		findings = append(findings, machine.Finding{Check: "votes", Problem: f.Reason + " That matters for resources with 'quorum majority'.", Remedy: f.Next})
	}
	if len(findings) == 0 {
		return []machine.Finding{machine.Fine("votes", "Votes can be stored in %s and outlast a reboot, as %s sees that folder.", ofNode.VoteFolder, seenBy)}
	}
	return findings
}
