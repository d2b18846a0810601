package promoter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter/members"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads systemd's units and unit files for package members, which decides which units are members of a
// service and so have to move with it.

// FindMembers asks this node's systemd which units belong to a service.
func FindMembers(ctx context.Context, resource string, s *servicefile.Service) (set members.Set, err error) {
	if len(s.Units)+len(s.Mounts) == 0 {
		return set, nil
	}
	err = systemd.Ask(ctx, func(ctx context.Context, conn *systemd.Conn) (failed error) {
		dependents, failed := dependentsOf(ctx, conn, s)
		known := map[string]*members.Unit{}
		lookup := func(name string) *members.Unit {
			if known[name] == nil {
				known[name] = &members.Unit{Name: name}
				if failed == nil && !strings.Contains(name, "@.") { // systemd knows only the instances of a template.
					failed = readUnit(ctx, conn, resource, s, known[name])
				}
			}
			return known[name]
		}
		mentions := sync.OnceValue(func() map[string][]string {
			dirs, err := unitFolders(ctx, conn)
			failed = errors.Join(failed, err)
			return pullsInFiles(dirs)
		})
		set = members.Find(members.Query{Named: s.Units, Mounts: mountUnits(s), Dependents: dependents, Earlier: fencedUnits(resource), Lookup: lookup,
			Mentioning: func(name string) []string { return mentions()[name] }})
		return failed
	})
	return set, err
}

// unitFolders returns the folders in which systemd looks for units.
func unitFolders(ctx context.Context, conn *systemd.Conn) (dirs []string, err error) {
	path, err := conn.GetManagerPropertyContext(ctx, "UnitPath")
	if err == nil {
		err = jsonform.Unmarshal([]byte(path), &dirs) // It is printed as a list of JSON.
	}
	return dirs, err
}

// memberFiles returns all files on which FindMembers and the fences may depend, in the form that
// changes.Listener.Follow takes. They must be watched because systemd reads the file of a unit that it has not loaded
// yet without any reload.
func memberFiles(ctx context.Context) (paths []string, err error) {
	var dirs []string
	err = systemd.Ask(ctx, func(ctx context.Context, conn *systemd.Conn) (err error) {
		dirs, err = unitFolders(ctx, conn)
		return err
	})
	for _, dir := range append(dirs, unitDir) {
		paths = append(paths, dir+"/*")
		entries, _ := os.ReadDir(dir) // Most of these folders do not exist.
		for _, e := range entries {
			if e.IsDir() {
				paths = append(paths, filepath.Join(dir, e.Name(), "*"))
			}
		}
	}
	return paths, err
}

// mountsFor returns the mount units of a service on which some paths lie.
func mountsFor(s *servicefile.Service, paths []string) (names []string) {
	for _, m := range s.Mounts {
		if slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path+"/", m.Dir+"/") }) {
			names = append(names, MountUnit(m.Dir))
		}
	}
	return names
}

// dependentsOf returns the loaded units that require a mount of a service. Once the mount's unit file exists, systemd
// lists them among the mount's properties. Before the set-up each loaded unit has to be asked.
func dependentsOf(ctx context.Context, conn *systemd.Conn, s *servicefile.Service) (names []string, err error) {
	var asked []systemd.State
	for _, mount := range mountUnits(s) {
		var p properties
		if p, err = conn.GetUnitPropertiesContext(ctx, mount); err == nil && p.text("FragmentPath") == "" {
			asked, err = conn.ListUnitsByPatternsContext(ctx, []string{"loaded"}, []string{"*.service", "*.socket", "*.timer", "*.path"})
		}
		if err != nil {
			return nil, err
		}
		names = append(names, p.list("RequiredBy", "BoundBy", "RequisiteOf")...)
	}
	for _, u := range asked {
		property, err := conn.GetUnitPropertyContext(ctx, u.Name, "RequiresMountsFor")
		if err != nil {
			return nil, err
		}
		if paths, _ := property.Value.Value().([]string); len(mountsFor(s, paths)) > 0 {
			names = append(names, u.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

var pullingLine = pattern.Lazy(`(?m)^(?:Wants|Requires|BindsTo|Upholds)\s*=(.*)$`)

// pullsInFiles maps each unit's name to the services whose files in dirs mention it in Wants=, Requires=, BindsTo= or
// Upholds=.
func pullsInFiles(dirs []string) map[string][]string {
	by := map[string][]string{}
	for _, dir := range dirs {
		own, _ := filepath.Glob(dir + "/*.service") // The patterns are valid.
		dropIns, _ := filepath.Glob(dir + "/*.service.d/*.conf")
		for _, path := range slices.Concat(own, dropIns) {
			unit, _, _ := strings.Cut(strings.TrimPrefix(path, dir+"/"), ".d/")
			text, _ := unitFile.ReadBytes(path) // systemd cannot read it either.
			for _, line := range pullingLine().FindAllStringSubmatch(string(text), -1) {
				for name := range strings.FieldsSeq(line[1]) {
					by[name] = append(by[name], unit)
				}
			}
		}
	}
	return by
}

// properties are those of a unit, by their names in org.freedesktop.systemd1(5).
type properties map[string]any

func (p properties) text(key string) string {
	text, _ := p[key].(string)
	return text
}

// list returns the sorted values of several lists. systemd's own order changes with each reload.
func (p properties) list(keys ...string) (all []string) {
	for _, key := range keys {
		values, _ := p[key].([]string)
		all = append(all, values...)
	}
	slices.Sort(all)
	return all
}

func readUnit(ctx context.Context, conn *systemd.Conn, resource string, s *servicefile.Service, u *members.Unit) (err error) {
	var p properties
	if p, err = conn.GetUnitPropertiesContext(ctx, u.Name); err != nil {
		return err
	}
	u.IsLoaded = p.text("LoadState") == "loaded"
	if !u.IsLoaded {
		return nil
	}
	u.Name = p.text("Id")
	u.Pulls, u.PulledBy = p.list("Wants", "Requires", "BindsTo", "Upholds"), p.list("WantedBy", "RequiredBy", "BoundBy", "UpheldBy", "RequisiteOf")
	u.Pulls = append(u.Pulls, mountsFor(s, p.list("RequiresMountsFor"))...) // systemd adds these only when their units exist.
	u.StopsWith, u.Stops = p.list("PartOf", "BindsTo"), p.list("ConsistsOf", "BoundBy")
	u.Triggers, u.TriggeredBy = p.list("Triggers"), p.list("TriggeredBy")
	u.IsSpecial = slices.Contains(p.list("Documentation"), "man:systemd.special(7)")
	u.Unfenceable = whyUnfenceable(resource, p)
	for _, path := range p.list("DropInPaths") {
		if other := dropInPattern().FindStringSubmatch(filepath.Base(path)); other != nil && other[1] != resource {
			u.OtherService = other[1]
		}
	}
	switch filepath.Ext(u.Name) {
	case ".service":
		p, err = conn.GetUnitTypePropertiesContext(ctx, u.Name, "Service")
		u.IsOneshot, u.IsOnBus = p.text("Type") == "oneshot" && p["RemainAfterExit"] != true, p.text("Type") == "dbus"
	case ".socket":
		p, err = conn.GetUnitTypePropertiesContext(ctx, u.Name, "Socket")
		if p["Accept"] == true {
			u.Accepts, u.Triggers = true, nil // Those are the instances of the moment.
		}
	}
	return err
}

// resetOfConditions matches a line that makes systemd forget all conditions of the files that it has read before.
var resetOfConditions = pattern.Lazy(`(?m)^\s*Condition\w+\s*=[ \t\r]*$`)

// whyUnfenceable returns why urbd's drop-in could not confine a unit to one node, with advice, or "".
func whyUnfenceable(resource string, p properties) string {
	if p["Transient"] == true {
		return "is transient, so no node could start it again. Write a unit file for it"
	}
	if p["RefuseManualStop"] == true && len(p.list("PartOf", "BindsTo")) == 0 {
		return "has RefuseManualStop=yes, so it would stay behind at a move. Remove that setting"
	}
	for _, path := range p.list("DropInPaths") {
		if filepath.Base(path) <= dropInName(resource) {
			continue
		}
		text, err := unitFile.ReadBytes(path)
		if info, _ := os.Stat(path); stored.IsRefused(err) && info != nil && info.Mode().IsRegular() { // A link to /dev/null masks a file.
			return fmt.Sprintf("may have its conditions reset, because %v. Rename that file to override.conf", err)
		}
		if resetOfConditions().Match(text) {
			return "has its conditions reset by " + path + ", so it could start on any node. Rename that file to override.conf"
		}
	}
	return ""
}
