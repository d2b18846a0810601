// Package members finds all units that belong to a service, beginning with those that the administrator has named.
//
//	shop.target --wants--> app.service <--triggers-- app.socket     core: named, wanted by a target, or tied to such a unit
//	                        |      |
//	                      wants   wants
//	                        v      v
//	            worker.service    log.service <--wants-- other.service
//	                a helper        shared: it stays on all nodes
//
// A member runs only on the node that has the service. The package does no I/O: it gets systemd's units from a function.
package members

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// A Unit is what systemd knows of one of its units.
type Unit struct {
	Name     string // Its own name, also if it was asked for by an alias.
	IsLoaded bool

	Pulls     []string // The units that start with it: Wants=, Requires=, BindsTo= and Upholds=.
	PulledBy  []string // The reverse of Pulls, and of Requisite=.
	StopsWith []string // It stops when one of these does: PartOf= and BindsTo=.
	Stops     []string // The reverse of StopsWith.

	Triggers, TriggeredBy []string // A socket, timer or path triggers a service.

	IsSpecial    bool   // systemd.special(7) describes it.
	IsOneshot    bool   // It does one job, and ends.
	IsOnBus      bool   // Any program can have it started through D-Bus.
	Accepts      bool   // It is a socket that starts an instance of a template for each connection.
	Unfenceable  string // Why urbd could not keep it from running, and what to do. It is empty if urbd can.
	OtherService string // The resource to whose service it belongs, if that is another one.
}

// A Member is a unit of a service.
type Member struct {
	Name string // It may be a template, such as app@.service, and then stands for all instances.
	Root int    // The index of the named unit through which it was found.
	// Stage is the index of the named unit together with which the member stops.
	Stage int

	IsNamed    bool
	IsEnabled  bool // A boot would start it. It can start only with the service, so the promoter does that.
	IsVital    bool // The service does not work if it has failed.
	IsOnDemand bool // A socket, timer or path starts it when it is needed.

	// The unit is named, wanted by a member target, or tied to a core member. Other members are helpers.
	isCore bool
	parent string // The member through which it was found.
}

// A Set is the result of Find.
type Set struct {
	Members []Member
	Shared  []string // Services that a member wants, and that stay on all nodes because others need them too.
	// Ambiguous lists the units that a member wants, and that stay on all nodes only because they are enabled. Only the
	// administrator can tell whether such a unit belongs to the service or to the node.
	Ambiguous []string
	Problems  []string // Each names a unit that may run on two nodes, or that a move would stop, and says what to do.
}

// A Query describes a service.
type Query struct {
	Named  []string
	Mounts []string // Its mount units.
	// Dependents require one of those mounts, so systemd stops them at each unmount.
	Dependents []string
	// Earlier are the members that were found last. They stay members when somebody enables them.
	Earlier []string
	Lookup  func(name string) *Unit
	// Mentioning returns the units whose files mention a name. systemd does not know the dependencies of units that it
	// has not loaded.
	Mentioning func(name string) []string
}

// systemUnits are units without which a node does not work, or cannot be reached.
var systemUnits = []string{"systemd-*", "dbus.*", "dbus-broker.*", "ssh.*", "sshd.*", "networking.service", "NetworkManager*", "ifup@*",
	"modprobe@*", "getty@*", "user@*", "urbd.service", "urbd@*", "urbd-promoter@*", "urbd-backup@*", "urbd-notify.service", "urbd-handlers*"}

func (u *Unit) isSystemUnit() bool {
	return u.IsSpecial || slices.ContainsFunc(systemUnits, func(pattern string) bool {
		matches, _ := path.Match(pattern, u.Name) // The patterns are valid.
		return matches
	})
}

// isTrigger reports whether a unit exists to start another one.
func isTrigger(name string) bool {
	return slices.Contains([]string{".socket", ".timer", ".path"}, path.Ext(name))
}

func isTarget(name string) bool  { return path.Ext(name) == ".target" }
func isService(name string) bool { return path.Ext(name) == ".service" }

// A search is one run of Find. Its walk is repeated whenever a unit is excluded because something outside the service
// needs it.
type search struct {
	Query
	Set
	leftOut []string
}

// Find returns the members of a service. The named ones come first, in their order.
func Find(q Query) Set {
	s := &search{Query: q}
	for s.walk(); s.leaveOneOut(); {
		s.walk()
	}
	for i := range s.Members {
		s.describe(&s.Members[i])
	}
	s.Ambiguous = slices.DeleteFunc(slices.Clone(s.leftOut), func(name string) bool { return !s.isOnlyEnabled(name) })
	s.Shared = slices.DeleteFunc(s.Shared, func(name string) bool { return slices.Contains(s.Ambiguous, name) })
	s.reportDependents()
	s.assignStages()
	return s.Set
}

// isOnlyEnabled reports whether a helper that was left out has no other user than the boot.
func (s *search) isOnlyEnabled(name string) bool {
	u := s.Lookup(name)
	isHelper := slices.ContainsFunc(s.Members, func(m Member) bool { return !isTarget(m.Name) && slices.Contains(s.Lookup(m.Name).Pulls, name) })
	users := s.outside(u.PulledBy, u.TriggeredBy, u.StopsWith, s.unloadedUsers(name))
	isOtherUser := func(user string) bool {
		return !(isTarget(user) && s.Lookup(user).IsSpecial) && !slices.Contains(u.Triggers, user)
	}
	return isHelper && !u.IsOnBus && u.OtherService == "" && !slices.ContainsFunc(users, isOtherUser)
}

// unloadedUsers returns the units outside of the service whose files want a unit, also if systemd has not loaded them.
func (s *search) unloadedUsers(name string) []string {
	return slices.DeleteFunc(s.outside(s.Mentioning(name)), func(file string) bool {
		user := s.Lookup(file) // The file may be an alias of a member, as nfs-kernel-server.service is.
		return s.index(user.Name) >= 0 || !slices.Contains(user.Pulls, name)
	})
}

// reportDependents adds a problem for each unit that a move would stop, and that nothing would start again. Oneshot
// units are exempt, because whatever started them starts them again.
func (s *search) reportDependents() {
	for _, name := range s.outside(s.Dependents) {
		if u := s.Lookup(name); isTrigger(name) || isService(name) && !u.IsOneshot {
			s.Problems = append(s.Problems, fmt.Sprintf("%s requires the mount of the volume and is no part of the service, so a move would stop it, and it would run without the volume on the other nodes. "+
				"If it belongs to the service, give '--unit %[1]s' in 'urbdadm service'. Otherwise take the volume's folder out of that unit", name))
		}
	}
}

func (s *search) index(name string) int {
	return slices.IndexFunc(s.Members, func(m Member) bool { return m.Name == name })
}

// walk collects the members. It finds the core first, so that a unit which is both core and helper counts as core.
func (s *search) walk() {
	s.Members = nil
	for i, name := range s.Named {
		if name = s.Lookup(name).Name; s.index(name) < 0 {
			s.Members = append(s.Members, Member{Name: name, Root: i, IsNamed: true, isCore: true})
		}
	}
	for i := 0; i < len(s.Members); i++ {
		m, u := s.Members[i], s.Lookup(s.Members[i].Name)
		if u.isSystemUnit() {
			continue // It would lead to the whole system.
		}
		if isTarget(u.Name) {
			s.add(m, true, u.Pulls)
		}
		s.add(m, true, slices.Concat(u.Triggers, u.TriggeredBy, u.Stops, s.unloadedTies(u)))
	}
	for i := 0; i < len(s.Members); i++ {
		if u := s.Lookup(s.Members[i].Name); !u.isSystemUnit() {
			s.add(s.Members[i], false, slices.Concat(u.Pulls, u.Triggers))
		}
	}
	for _, m := range s.Members {
		if s.Lookup(m.Name).Accepts {
			stem, _, _ := strings.Cut(strings.TrimSuffix(m.Name, ".socket"), "@")
			s.Members = append(s.Members, Member{Name: stem + "@.service", Root: m.Root})
		}
	}
}

// unloadedTies returns the units that trigger u or stop with it, and that u's properties may not list. systemd unloads
// a unit that is neither enabled nor active, and forgets its dependencies with it.
func (s *search) unloadedTies(u *Unit) (names []string) {
	stem := strings.TrimSuffix(u.Name, path.Ext(u.Name))
	candidates := slices.Clone(s.Earlier)
	if isService(u.Name) {
		candidates = append(candidates, stem+".socket", stem+".timer", stem+".path")
	}
	for _, name := range candidates {
		if other := s.Lookup(name); slices.Contains(other.Triggers, u.Name) || slices.Contains(other.StopsWith, u.Name) {
			names = append(names, name)
		}
	}
	return names
}

func (s *search) add(parent Member, isCore bool, names []string) {
	for _, name := range names {
		if !isService(name) && !isTarget(name) && !isTrigger(name) {
			continue
		}
		if u := s.Lookup(name); u.IsLoaded && !u.isSystemUnit() && s.index(u.Name) < 0 && !slices.Contains(s.leftOut, u.Name) {
			s.Members = append(s.Members, Member{Name: u.Name, Root: parent.Root, isCore: isCore, parent: parent.Name})
		}
	}
}

// outside returns those of some units that are no members.
func (s *search) outside(names ...[]string) []string {
	return slices.DeleteFunc(slices.Concat(names...), func(name string) bool { return s.index(name) >= 0 })
}

// leaveOneOut excludes the first member that something outside the service needs, and reports whether there was one.
func (s *search) leaveOneOut() bool {
	for _, m := range s.Members {
		user := s.otherUser(m)
		switch {
		case user == "":
			continue
		case m.isCore:
			s.Problems = append(s.Problems, fmt.Sprintf("%s comes with %s, and %s uses it too, so it would run on several nodes. "+
				"If it belongs to the service, give '--unit %[1]s' before the other units in 'urbdadm service'. Otherwise take it out of %[2]s", m.Name, m.parent, user))
		case isService(m.Name):
			s.Shared = append(s.Shared, m.Name)
		}
		s.leftOut = append(s.leftOut, m.Name)
		return true
	}
	return false
}

// otherUser names something outside of the service that needs a member, or returns "".
func (s *search) otherUser(m Member) string {
	u := s.Lookup(m.Name)
	isEarlier := slices.Contains(s.Earlier, m.Name)
	switch {
	case m.IsNamed:
		return ""
	case u.OtherService != "":
		return "the service of " + u.OtherService
	case s.isTied(u), m.isCore && isEarlier:
		return ""
	case u.IsOnBus && !m.isCore:
		return "D-Bus"
	}
	users := s.outside(u.PulledBy, u.TriggeredBy)
	if !m.isCore { // A part of something else, such as rpc-statd, is started by whoever needs it.
		users = append(users, s.outside(u.StopsWith)...)
	}
	if len(users) == 0 && !m.isCore {
		users = s.unloadedUsers(u.Name)
	}
	if isEarlier {
		users = slices.DeleteFunc(users, func(name string) bool { return !isService(name) })
	}
	if len(users) == 0 {
		return ""
	}
	return slices.Min(users)
}

// isTied reports whether a unit is of no use without the service, whoever else wants it.
func (s *search) isTied(u *Unit) bool {
	isCore := func(name string) bool { i := s.index(name); return i >= 0 && s.Members[i].isCore }
	startsMember := func(name string) bool {
		m := s.index(name)
		return m >= 0 && s.Members[m].isCore && s.Members[m].parent != u.Name
	}
	needsVolume := slices.ContainsFunc(u.Pulls, func(name string) bool { return slices.Contains(s.Mounts, name) })
	return needsVolume || slices.ContainsFunc(u.StopsWith, isCore) || slices.ContainsFunc(u.Triggers, startsMember)
}

func (s *search) describe(m *Member) {
	u := s.Lookup(m.Name)
	isWanted := len(s.outside(u.PulledBy)) < len(u.PulledBy)
	m.IsEnabled = slices.ContainsFunc(s.outside(u.PulledBy), isTarget)
	m.IsVital = m.IsNamed || m.isCore && isWanted && !u.IsOneshot && !isTarget(m.Name)
	m.IsOnDemand = len(u.TriggeredBy) > 0
	switch {
	case u.isSystemUnit():
		s.Problems = append(s.Problems, m.Name+" has to run on all nodes. Leave it out of the options of 'urbdadm service'")
	case u.OtherService != "":
		s.Problems = append(s.Problems, fmt.Sprintf("%s belongs to the service of %s. Choose another unit, or give one resource several volumes", m.Name, u.OtherService))
	case u.Unfenceable != "":
		s.Problems = append(s.Problems, m.Name+" "+u.Unfenceable)
	}
}

// Patterns returns the names of all members as systemd takes them, with a pattern for each template.
func (s *Set) Patterns() (names []string) {
	for _, m := range s.Members {
		names = append(names, strings.Replace(m.Name, "@.", "@*.", 1))
	}
	return names
}
