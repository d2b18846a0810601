package config

import (
	"slices"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// inheritance collects the options of one object, in the order in which DRBD
// puts them on a command line: each inherited option is pushed to the front, so
// that one step reverses the parent's options and two restore them.
type inheritance struct {
	owner string
	own   List // The object's own options. They win over inherited ones.
	all   List
}

func inherit(owner string, own List) *inheritance {
	return &inheritance{owner, own, slices.Clone(own)}
}

// from adds what the parent has and the object itself doesn't. Two parents that
// disagree are a mistake: nothing says which of them is right.
func (i *inheritance) from(parent List) *inheritance {
	for _, s := range parent {
		if _, ok := i.own.Get(s.Option); ok {
			continue
		}
		value, set := i.all.Get(s.Option)
		if !set {
			i.all = slices.Insert(i.all, 0, s)
			continue
		}
		if value != s.Value {
			fail(s.Pos, refusal.Because("in resource %s, ambiguous inheritance for option \"%s\".\n\tshould be \"%s\" and \"%s\" at the same time", i.owner, s.Option.Name, Setting{Option: s.Option, Value: value}.shown(), s.shown()).
				Then("Set %s in only one of the two places, or to the same value in both.", s.Option.Name))
		}
	}
	return i
}

// group returns the settings of s that belong to g.
func (s *Settings) group(g Group) List {
	if s == nil {
		return nil
	}
	var out List
	for _, v := range s.List {
		if v.Option.Group == g {
			out = append(out, v)
		}
	}
	return out
}

// Inherited returns a copy of t in which each resource's option sections also contain what the resource inherits from
// the common section or from its template.
func (t *Tree) Inherited() *Tree {
	out := *t
	out.Resources = nil
	r := &Resources{Tree: t}
	for _, s := range t.Resources {
		common, whole := r.commonOf(s), *s
		for i := range whole.Sections {
			whole.Sections[i] = s.Sections[i].inherited(common[i])
		}
		out.Resources = append(out.Resources, &whole)
	}
	return &out
}

func (s *Settings) inherited(parent *Settings) *Settings {
	if parent == nil {
		return s
	}
	out := &Settings{Pos: parent.Pos}
	if s != nil {
		*out = *s
	}
	out.List = nil
	for g := GroupResource; g <= GroupHandler; g++ {
		out.List = append(out.List, inherit("", s.group(g)).from(parent.group(g)).all...)
	}
	if len(out.Plugins) == 0 {
		out.Plugins = parent.Plugins
	}
	return out
}
