package members

import (
	"path"
	"slices"
)

// assignStages sets Member.Stage.
func (s *search) assignStages() {
	for i := range s.Members {
		s.Members[i].Stage = s.Members[i].Root
	}
	// A unit that several named units need starts with the first of them, and has to outlast that one.
	for hasChanged := true; hasChanged; {
		hasChanged = false
		for _, user := range s.Members {
			for _, name := range s.Lookup(user.Name).Pulls {
				i := s.index(name)
				if i >= 0 && !s.Members[i].IsNamed && s.Members[i].Stage > user.Stage {
					s.Members[i].Stage, hasChanged = user.Stage, true
				}
			}
		}
	}
	// A trigger must not outlast its service, because each start that it asks for would cancel the stop.
	for i, trigger := range s.Members {
		for _, name := range s.Lookup(trigger.Name).Triggers {
			if service := s.index(name); service >= 0 {
				s.Members[i].Stage = max(s.Members[i].Stage, s.Members[service].Stage)
			}
		}
	}
}

// Stages groups units in the order of their start. They stop in reverse. A name may be an instance of a member that is a
// template, and names that belong to no member are left out.
func (s *Set) Stages(names []string) (stages [][]string) {
	patterns := s.Patterns()
	for _, name := range names {
		i := slices.IndexFunc(s.Members, func(m Member) bool { return m.Name == name })
		if i < 0 {
			i = slices.IndexFunc(patterns, func(pattern string) bool {
				matches, _ := path.Match(pattern, name) // A pattern that is not valid matches nothing.
				return matches
			})
		}
		if i < 0 {
			continue
		}
		stage := s.Members[i].Stage
		for len(stages) <= stage {
			stages = append(stages, nil)
		}
		stages[stage] = append(stages[stage], name)
	}
	return stages
}
