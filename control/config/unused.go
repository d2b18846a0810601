package config

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/control/internal/option"
)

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
	r.warnOfDroppedCommon(res)
	for _, c := range res.Connections {
		for _, p := range c.Paths {
			for _, end := range p.Ends {
				if a := end.Address; a.LacksInterface() {
					r.warnOnce(res.Section.Pos, "the link-local address "+a.Addr+" cannot be used without %INTERFACE: write it as in ["+a.Addr+"%eth1]:"+itoa(a.Port))
				}
			}
		}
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

// warnOfDroppedCommon names the options of the section common that a resource does not get because it has a template.
func (r *Resources) warnOfDroppedCommon(res *Resource) {
	s := res.Section
	if s.Template == nil || r.Tree.Common == nil {
		return
	}
	var dropped []string
	for i, common := range r.Tree.Common.Sections {
		if common == nil {
			continue
		}
		for _, setting := range common.List {
			if !s.Sections[i].has(setting.Option) && !s.Template.Sections[i].has(setting.Option) {
				dropped = append(dropped, setting.Option.Name)
			}
		}
	}
	if len(dropped) > 0 {
		r.warnOnce(s.Pos, "resource "+res.Name+" has a template-file, so as with DRBD it gets nothing of the section common. It lacks "+
			strings.Join(dropped, ", ")+": set in "+s.TemplateFile+" what it should have")
	}
}

func (s *Settings) has(o *Option) bool {
	return s != nil && slices.ContainsFunc(s.List, func(x Setting) bool { return x.Option == o })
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
