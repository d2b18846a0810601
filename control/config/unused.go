package config

import "github.com/urbd/urbd/control/internal/option"

// This file warns of statements that are valid and have no effect where they stand.

// warnOfUnused looks at one resource.
func (r *Resources) warnOfUnused(res *Resource) {
	for _, h := range res.Hosts {
		if h.Section.Options != nil && len(h.Section.Options.List) > 0 {
			r.warnOnce(h.Section.Options.Pos, "an options section inside a host section has no effect, as with DRBD: move it into the resource")
		}
		for _, v := range h.Volumes {
			if usual := "/dev/drbd" + itoa(v.Minor); v.Device != usual {
				r.warnOnce(v.Section.Pos, "the device name "+v.Device+" has no effect: use "+usual+", or the link in /dev/drbd/by-res")
			}
		}
	}
	if quorum, _ := res.Options.Get(Find(SectionOptions, "quorum")); quorum == "off" {
		for _, s := range res.Options {
			if s.Option.Name == "quorum-minimum-redundancy" && s.Value != "off" {
				r.warnOnce(s.Pos, "quorum-minimum-redundancy has no effect without quorum: add 'quorum majority;'")
			}
		}
	}
	for _, c := range res.Connections {
		for _, s := range c.Net {
			if s.Option.Name == "shared-secret" && option.IsExampleSecret(s.Value) {
				r.warnOnce(s.Pos, "this shared-secret is that of urbd's old example, and keeps nobody out: write one of your own, such as 'openssl rand -hex 24' prints")
			}
			if s.Option.Name == "rr-conflict" && s.Value == "auto-discard" {
				r.warnOnce(s.Pos, "'rr-conflict auto-discard' is not implemented yet: it acts as 'disconnect'")
			}
		}
	}
}

// warnOnce is warn for a statement that many resources or hosts may inherit.
func (r *Resources) warnOnce(pos Pos, text string) {
	if w := (Warning{pos, text}); !r.warned[w] {
		r.warned[w] = true
		r.Warnings = append(r.Warnings, w)
	}
}

// WarningsOn returns the warnings that matter only on the host called node. They are not in Warnings.
func (r *Resources) WarningsOn(node string) (all []Warning) {
	for _, w := range r.hostWarnings {
		if sameHost(w.host, node) {
			all = append(all, w.Warning)
		}
	}
	return all
}

type hostWarning struct {
	Warning
	host string
}
