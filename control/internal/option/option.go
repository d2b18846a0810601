// Package option is the one table of DRBD's options: what configuration files,
// command lines and netlink messages may say, and whether urbd acts on it.
//
//	control/config: text -> Option.Check; warns about what has no effect
//	control/genl:   rows of a group -> the fields of a message
package option

// Section names a kind of option section.
type Section uint8

// The option sections of the language.
const (
	SectionOptions Section = iota
	SectionNet
	SectionDisk
	SectionStartup
	SectionProxy
	SectionHandlers
	NumSections // how many there are
)

var sectionNames = [NumSections]string{"options", "net", "disk", "startup", "proxy", "handlers"}

func (s Section) String() string { return sectionNames[s] }

// Group says which object an option configures, and with it which commands of
// urbdsetup take it. The disk section alone holds options of three groups.
type Group uint8

// The groups, in the order in which Dump prints them within a section.
const (
	GroupResource   Group = iota // new-resource, resource-options
	GroupNet                     // new-peer, net-options
	GroupDisk                    // attach, disk-options
	GroupDevice                  // new-minor
	GroupPeerDevice              // peer-device-options
	GroupStartup                 // read by wait-connect, wait-sync
	GroupProxy                   // drbd-proxy
	GroupHandler                 // programs that the server starts
)

// Type is how the value of an option is written.
type Type uint8

// The types of DRBD's option tables.
const (
	TypeNumber   Type = iota // digits with an optional unit: K, M, G, s
	TypeBool                 // yes, no, or nothing for yes
	TypeEnum                 // one of Values
	TypeString               // anything
	TypeSymbolic             // one of Values or a number
	TypeMinor                // resync-after: RES, RES/VOL, or a minor in the output of show
)

// Unit is what a number without suffix counts, and what the server is told.
type Unit uint8

// Units of a bare number. A suffix always counts bytes, or 512-byte sectors.
const (
	UnitOne    Unit = iota // the number itself, or bytes
	UnitKiB                // 1024 bytes
	UnitSector             // 512 bytes
)

// bytes returns the size of one unit.
func (u Unit) bytes() uint64 { return [...]uint64{1, 1024, 512}[u] }

// Attr is the netlink attribute that carries an option.
type Attr struct {
	Nest  string // enclosing attribute, such as "DISK_CONF"; empty if it has none
	Name  string // field, such as "al_extents"
	Code  uint16 // its number within Nest
	Width uint8  // 32 or 64 bits of an integer, 1 for a flag, 0 for a string
}

// Option is one row of the option table.
type Option struct {
	Name         string
	Section      Section
	Group        Group
	Type         Type
	Unit         Unit     // of bare numbers, ranges and defaults
	Min, Max     int64    // range of a number, inclusive
	Default      string   // as it would be written, "" for an empty string
	Values       []string // of TypeEnum and TypeSymbolic
	Codes        []int64  // what Values are in a message; nil: 0, 1, 2 ...
	Counts       string   // what the number counts, for show: "bytes", "1/10 seconds"
	Attr         Attr
	Clamp        bool   // out of range is adjusted by the server, not refused
	CreateOnly   bool   // can't be changed with the *-options commands
	Implemented  bool   // urbd acts on it; others are kept, shown and warned about
	UnsetDiffers bool   // leaving it out is not the same as writing Default: urbd then chooses what is safe
	Help         string // what it does, in a sentence or two
}

// Code returns the number of Values[i] in a message.
func (o *Option) Code(i int) int64 {
	if o.Codes == nil {
		return int64(i)
	}
	return o.Codes[i]
}

// About returns Help, with a remark if urbd does not act on o yet.
func (o *Option) About() string {
	if o.Implemented {
		return o.Help
	}
	return "(no effect yet) " + o.Help
}

// Find returns the option called name in section s, or nil.
func Find(s Section, name string) *Option { return optionIndex[s][name] }

// Options returns the rows of group g in table order.
func Options(g Group) []*Option {
	var out []*Option
	for i := range optionTable {
		if optionTable[i].Group == g {
			out = append(out, &optionTable[i])
		}
	}
	return out
}

var optionTable = buildTable()

var optionIndex = buildIndex()

func buildTable() []Option {
	var all []Option
	for _, part := range [][]Option{resourceOptions, netOptions, diskOptions, deviceOptions,
		peerDeviceOptions, startupOptions, proxyOptions, handlerOptions} {
		all = append(all, part...)
	}
	return all
}

func buildIndex() [NumSections]map[string]*Option {
	var index [NumSections]map[string]*Option
	for s := range index {
		index[s] = map[string]*Option{}
	}
	for i := range optionTable {
		o := &optionTable[i]
		if index[o.Section][o.Name] != nil {
			panic("option: " + o.Section.String() + " " + o.Name + " is in the table twice")
		}
		index[o.Section][o.Name] = o
	}
	return index
}
