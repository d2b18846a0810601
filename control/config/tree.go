package config

import (
	"net/netip"
	"path/filepath"
	"strconv"
)

// Tree is a configuration as written: all files, in the order of reading.
type Tree struct {
	File      string // the first file, absolute
	Global    *Global
	Common    *Common
	Resources []*ResourceSection
	Warnings  []Warning
}

// Global is the global section. A number is -1 where nothing was written.
type Global struct {
	Pos                   Pos
	DisableIPVerification bool
	UdevAlwaysUseVNR      bool
	MinorCount            int
	DialogRefresh         int // seconds
	UsageCount            string
	CmdTimeout            [3]int // seconds: short, medium, long
}

// Common is a common section, of the configuration or of a template file.
type Common struct {
	Pos Pos
	Sections
}

// Sections are the option sections of one object; absent ones are nil.
type Sections [numSections]*Settings

// Settings is one option section.
type Settings struct {
	Pos     Pos
	List    []Setting
	Plugins [][]string // of a proxy section: the words of each plugin statement
	Unknown []string   // options that show says the server does not know
}

// Setting is an option with its value. Value is the text as written, unquoted;
// "yes" or "no" for booleans.
type Setting struct {
	Pos    Pos
	Option *Option
	Value  string
}

// ResourceSection is one resource section.
type ResourceSection struct {
	Pos          Pos
	Body         Pos // of the opening brace, which dump shows
	Name         string
	TemplateFile string
	Template     *Common // contents of TemplateFile
	Sections
	Volumes     []*VolumeSection // what every host has unless it says otherwise
	Hosts       []*HostSection
	Connections []*ConnectionSection
	Meshes      []*MeshSection
}

// HostKind is how a host section names its host.
type HostKind uint8

// The kinds of host sections.
const (
	HostOn       HostKind = iota // on NAME
	HostStacked                  // stacked-on-top-of RES
	HostFloating                 // floating ADDR
	HostThis                     // _this_host, in the output of show
)

// HostSection is what one host contributes to a resource.
type HostSection struct {
	Pos     Pos
	Kind    HostKind
	Names   []string // of HostOn
	Lower   string   // of HostStacked: the resource below
	NodeID  int      // -1: not written
	Address Address  // zero: not written
	Volumes []*VolumeSection
	Options *Settings
	Proxy   *ProxySection
}

// ProxySection says where the proxy of a host listens.
type ProxySection struct {
	Pos             Pos
	Names           []string
	Inside, Outside Address
	Options         *Settings
}

// VolumeSection is one volume, of a resource or of a host.
type VolumeSection struct {
	Pos        Pos
	VNR        int
	Implicit   bool   // device, disk and meta-disk stand without volume N { }
	Device     string // as written, "" if only the minor was
	Minor      int    // -1: not written
	Disk       string // "none": diskless; "": not written
	MetaDisk   string // "internal", a device, or "": not written
	MetaIndex  int    // slot, -1: whole device
	Options    *Settings
	TieBreaker string // yes, no, or "": not written
}

// ConnectionSection is one connection section.
type ConnectionSection struct {
	Pos     Pos
	Name    string
	Ends    []EndSection   // host statements without a path
	Paths   []*PathSection // path sections
	Net     *Settings
	Disk    *Settings
	Volumes []*PeerVolumeSection

	// Only in the output of show:
	PeerNodeID int // -1: not written
	State      string
}

// PathSection is one path of a connection.
type PathSection struct {
	Pos  Pos
	Ends []EndSection

	// Only in the output of show:
	Local, Remote Address
}

// EndSection is a host statement: one end of a path.
type EndSection struct {
	Pos     Pos
	Host    string  // "": the one that has Address
	Address Address // zero: that of the host section
	Port    int     // 0: that of Address
	Outside Address // via outside-address: where the peer reaches this end
	Proxy   *ProxySection
}

// PeerVolumeSection holds the options of one volume of a connection.
type PeerVolumeSection struct {
	Pos  Pos
	VNR  int
	Disk *Settings
}

// MeshSection is a connection-mesh section.
type MeshSection struct {
	Pos   Pos
	Hosts []string
	Net   *Settings
}

// Address is an endpoint. The zero Address is none.
type Address struct {
	Family string // ipv4, ipv6, ssocks, sdp
	Addr   string // an IPv6 address is without brackets
	Port   int
}

// IsZero reports whether a was never written.
func (a Address) IsZero() bool { return a.Addr == "" }

// LacksInterface reports whether a is a link-local IPv6 address without the interface that such an address needs.
func (a Address) LacksInterface() bool {
	ip, err := netip.ParseAddr(a.Addr)
	return err == nil && ip.Is6() && ip.IsLinkLocalUnicast() && ip.Zone() == ""
}

// HostPort returns addr:port, with brackets around an IPv6 address.
func (a Address) HostPort() string {
	if a.Family == "ipv6" {
		return "[" + a.Addr + "]:" + strconv.Itoa(a.Port)
	}
	return a.Addr + ":" + strconv.Itoa(a.Port)
}

// String returns family:addr:port, as urbdsetup takes it.
func (a Address) String() string { return a.Family + ":" + a.HostPort() }

// absolute returns the absolute form of a file name for use in positions.
func absolute(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		return abs
	}
	return name
}
