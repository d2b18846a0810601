package adm

import (
	"cmp"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/health"
)

// This file finds out whether a command line would end the "promise", urbd's guarantee of one writer and no lost write.
// The promise rests on the record, the nodes' agreement on Primary and generation, which needs a majority quorum and
// protocol C. harm.go calls these functions, and warns the user.

// unfitQuorum returns "quorum VALUE" if that value of the option allows no record, and else "".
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

func harmOfOption(r *control.Resource, unfit string) []health.Harm {
	if unfit == "" {
		return nil
	}
	return health.HarmOfOption(r, unfit)
}

// harmOfAdjust returns the harm of adjust, and of up, which adjusts a resource that is up already.
func (a *app) harmOfAdjust(t target, r *control.Resource) []health.Harm {
	unfit := unfitQuorum(configuredQuorum(t))
	if !a.has("skip-net") {
		unfit = cmp.Or(unfit, unfitProtocol(t, ""))
	}
	return append(harmOfOption(r, unfit), a.harmOfConnect(t, r)...)
}

func (a *app) harmOfResourceOptions(_ target, r *control.Resource) []health.Harm {
	return harmOfOption(r, unfitQuorum(a.given().Last("quorum")))
}

func (a *app) harmOfNetOptions(t target, r *control.Resource) []health.Harm {
	return harmOfOption(r, unfitProtocol(t, a.given().Last("protocol")))
}

func (a *app) harmOfConnect(_ target, r *control.Resource) []health.Harm {
	if !a.has("discard-my-data") || a.has("tentative") {
		return nil
	}
	return health.HarmOfDiscarding(r)
}

// harmOfRepair returns the harm of "split-brain --keep".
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
