package create

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup/setup"
)

// This file chooses the options of a backup's configuration that the restored resource inherits.

var (
	// siteOptions are specific to the old site: they name its keys, CPUs, disks or other resources.
	siteOptions = []string{"tls", "tls-keyring", "tls-privkey", "tls-certificate", "cpu-mask", "size", "resync-after"}
	// topologyOptions were chosen for a particular number of nodes and disks.
	topologyOptions = []string{"quorum", "quorum-minimum-redundancy", "auto-promote"}
)

// inheritedSettings returns the options that held for all nodes, disks and connections of a resource, and fit a new one with
// so many nodes and disks. old may be nil.
func inheritedSettings(old *config.Resource, nodes, disks int) []config.Setting {
	if old == nil {
		return nil
	}
	var ofConnections, ofDisks []config.List
	for _, c := range old.Connections {
		ofConnections = append(ofConnections, c.Net)
	}
	oldDisks := 0
	for _, h := range old.Hosts {
		before := len(ofDisks)
		for _, v := range h.Volumes {
			if !v.Diskless() {
				ofDisks = append(ofDisks, slices.Concat(v.DiskOptions, v.DeviceOptions, v.PeerDeviceOptions))
			}
		}
		oldDisks += min(len(ofDisks)-before, 1)
	}
	hasSameShape := len(old.Hosts) == nodes && oldDisks == disks
	all := slices.Concat(old.Options, commonTo(ofConnections), commonTo(ofDisks), old.Startup, old.Handlers)
	all = slices.DeleteFunc(all, func(s config.Setting) bool {
		return slices.Contains(siteOptions, s.Option.Name) || !hasSameShape && slices.Contains(topologyOptions, s.Option.Name) || s.Option.Name == "shared-secret"
	})
	all = slices.DeleteFunc(all, isIncompleteHandler)
	slices.SortStableFunc(all, func(a, b config.Setting) int { return strings.Compare(a.Option.Name, b.Option.Name) })
	return slices.CompactFunc(all, isSameSetting)
}

// isIncompleteHandler reports whether a handler lacks its arguments. It must not run as root with others in their place.
func isIncompleteHandler(s config.Setting) bool {
	return s.Option.Section == config.SectionHandlers && setup.IsIncomplete(s.Value)
}

func isSameSetting(a, b config.Setting) bool { return a.Option == b.Option && a.Value == b.Value }

func hasSetting(list []config.Setting, s config.Setting) bool {
	return slices.ContainsFunc(list, func(other config.Setting) bool { return isSameSetting(s, other) })
}

func commonTo(lists []config.List) config.List {
	if len(lists) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(lists[0]), func(s config.Setting) bool {
		return slices.ContainsFunc(lists, func(l config.List) bool { return !hasSetting(l, s) })
	})
}

// withInherited returns init's own lines of a section together with the inherited settings, which take precedence.
func withInherited(own []string, section config.Section, inherited []config.Setting) []string {
	lines := slices.Clone(own)
	for _, s := range inherited {
		if s.Option.Section != section || slices.Contains(lines, s.Statement()) {
			continue
		}
		if i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, s.Option.Name+" ") }); i > 0 && lines[i-1][0] == '#' {
			lines = slices.Delete(lines, i-1, i+1)
		} else if i >= 0 {
			lines = slices.Delete(lines, i, i+1)
		}
		lines = append(lines, s.Statement())
	}
	return lines
}
