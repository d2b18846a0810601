package config

import "github.com/urbd/urbd/control/internal/option"

// The option table is that of netlink too, and stands in a package of its own.
type (
	// Section names a kind of option section.
	Section = option.Section

	// Group says which object an option configures, and with it which commands of
	// urbdsetup take it. The disk section alone holds options of three groups.
	Group = option.Group

	// Option is one row of the option table.
	Option = option.Option
)

// The option sections of the language.
const (
	SectionOptions  = option.SectionOptions
	SectionNet      = option.SectionNet
	SectionDisk     = option.SectionDisk
	SectionStartup  = option.SectionStartup
	SectionProxy    = option.SectionProxy
	SectionHandlers = option.SectionHandlers
	numSections     = option.NumSections
)

// The groups, in the order in which Dump prints them within a section.
const (
	GroupResource   = option.GroupResource
	GroupNet        = option.GroupNet
	GroupDisk       = option.GroupDisk
	GroupDevice     = option.GroupDevice
	GroupPeerDevice = option.GroupPeerDevice
	GroupStartup    = option.GroupStartup
	GroupHandler    = option.GroupHandler
)

// The types of DRBD's option tables.
const (
	TypeBool   = option.TypeBool
	TypeEnum   = option.TypeEnum
	TypeString = option.TypeString
	TypeMinor  = option.TypeMinor
)

// Find returns the option called name in section s, or nil.
func Find(s Section, name string) *Option { return option.Find(s, name) }

// Options returns the rows of group g in table order.
func Options(g Group) []*Option { return option.Options(g) }
