package provision

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
)

// This file parses and checks the command lines of "urbdadm init" and "urbdadm apply" into a Spec.

// Spec is the resource that the command line asks for.
type Spec struct {
	Resource string
	Nodes    []*Node
	Port     int // 0: the first that is free on all nodes
	Minor    int // -1: the first that is free on all nodes

	Options []config.Setting // For init: they override init's defaults, and the options that a backup has stored.

	NoChecksums   bool // New disks get no checksums.
	KeepsNewSpace bool // For apply: the space by which the volume grows is not zeroed.

	Witness *WitnessSpec // It is nil without --witness, and apply then keeps the present witness.

	Overwritten []string // For apply without Nodes: the configured hosts on whose new disks data may be destroyed.

	From         *BackupSource // It is nil unless the resource starts from a backup.
	ExtraVolumes []*Spec       // With From, one for each volume after the first. Each has the nodes that have disks.
}

// Node is one machine of a Spec.
type Node struct {
	Host      string     // as ssh takes it, perhaps with "user@"
	Disk      string     // empty for a node without a disk
	MetaDisk  string     // empty for internal meta data
	Address   netip.Addr // for replication; the zero value lets the node find it
	Keep      bool       // The data on Disk shall stay.
	Overwrite bool       // Whatever the disks hold may be destroyed.
}

var (
	// ssh may put user and host into the shell command of a ProxyCommand, so they are plain words.
	SSHHost  = pattern.Lazy(`^([A-Za-z0-9_][A-Za-z0-9_.-]*@)?[A-Za-z0-9_][A-Za-z0-9_.:-]*$`)
	NodeName = pattern.Lazy(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)
)

// ParseSpec reads the arguments RESOURCE HOST:DISK HOST:DISK ...
func ParseSpec(args []string) (*Spec, error) {
	if len(args) < 3 {
		return nil, errors.New("name the resource and at least two nodes, as in 'init demo alpha:/dev/sdb beta:/dev/sdb'")
	}
	return parseNodes(args)
}

// parseNodes is ParseSpec, but also takes a single node. One machine is enough to start anew from a backup.
func parseNodes(args []string) (*Spec, error) {
	s := &Spec{Resource: args[0], Minor: -1}
	if err := checkResourceName(s.Resource); err != nil {
		return nil, err
	}
	for _, arg := range args[1:] {
		n, err := parseNode(arg)
		if err != nil {
			return nil, err
		}
		if _, err := s.Node(n.Host); err == nil {
			return nil, fmt.Errorf("%s is named twice: give each node one disk. More volumes can be added to the configuration later", n.Host)
		}
		s.Nodes = append(s.Nodes, n)
	}
	switch {
	case len(s.Nodes) > md.MaxNodes:
		return nil, fmt.Errorf("a resource can have at most %d nodes: leave some out", md.MaxNodes)
	case len(s.Nodes) == 1 && s.Disks() == 0:
		return nil, fmt.Errorf("a single node needs a disk: name it, as in %s:/dev/sdb", s.Nodes[0].Host)
	case len(s.Nodes) > 1 && s.Disks() < 2:
		return nil, errors.New("at least two nodes need a disk, or nothing is replicated: name a second one, as in beta:/dev/sdb")
	}
	return s, nil
}

// ParseSpecFromBackup is ParseSpec for a backup, which may have several volumes. A node with disks is named once for
// each volume, in the order of the volumes.
func ParseSpecFromBackup(args []string, from *BackupSource) (*Spec, error) {
	if len(args) < 2 {
		return nil, errors.New("name the resource and its nodes, as in 'init demo alpha:/dev/sdb --from /var/backups/demo'")
	}
	volumes, named := [][]string{args[:1:1]}, map[string]int{}
	for _, arg := range args[1:] {
		n, err := parseNode(arg)
		if err != nil {
			return nil, err
		}
		if named[n.Host] == len(volumes) {
			volumes = append(volumes, args[:1:1])
		}
		volumes[named[n.Host]] = append(volumes[named[n.Host]], arg)
		named[n.Host]++
	}
	s, err := parseNodes(volumes[0])
	if err != nil {
		return nil, err
	}
	for _, n := range s.Nodes {
		if n.Disk != "" && named[n.Host] != len(volumes) || n.Disk == "" && named[n.Host] > 1 {
			return nil, fmt.Errorf("the nodes differ in the number of their disks: name %s once for each volume, or once as %[1]s:none", n.Host)
		}
	}
	for _, words := range volumes[1:] {
		further, err := parseNodes(words)
		if err != nil {
			return nil, err
		}
		// The second test finds an argument that was given twice, which would put two volumes on one disk.
		if further.Disks() != s.Disks() || len(slices.Compact(slices.Sorted(slices.Values(args)))) < len(args) {
			return nil, errors.New("each volume needs a disk of its own on each node that has disks: name them as in alpha:/dev/sdb alpha:/dev/sdc")
		}
		s.ExtraVolumes = append(s.ExtraVolumes, further)
	}
	s.From = from
	return s, nil
}

// ParseChange reads the arguments of apply, which are those of ParseSpec, or the resource alone.
func ParseChange(args []string) (*Spec, error) {
	switch len(args) {
	case 0:
		return nil, ErrNameAllNodes
	case 1:
		return &Spec{Resource: args[0], Minor: -1}, checkResourceName(args[0])
	}
	return parseNodes(args)
}

var ErrNameAllNodes = errors.New("name the resource and all nodes that it shall have, as in 'apply demo alpha:/dev/sdb beta:/dev/sdb gamma:none', or the resource alone")

func checkResourceName(name string) error {
	if !protocol.ResourceName().MatchString(name) || name == "all" || strings.HasPrefix(name, "minor-") {
		return fmt.Errorf("%q cannot be the name of a resource: use up to 64 letters, digits, '_', '.' and '-', and neither 'all' nor 'minor-N'", name)
	}
	return nil
}

func parseNode(arg string) (*Node, error) {
	n := &Node{}
	if host, path, ok := strings.Cut(arg, ":/"); ok {
		n.Host, n.Disk = host, "/"+path
	} else if n.Host, ok = strings.CutSuffix(arg, ":none"); !ok {
		return nil, fmt.Errorf("%q is neither HOST:/dev/DISK nor HOST:none: write it as in alpha:/dev/sdb", arg)
	}
	if !SSHHost().MatchString(n.Host) {
		return nil, fmt.Errorf("%q is no host name: use a name or an address that ssh knows, perhaps with 'root@' before it", n.Host)
	}
	return n, checkPath(n.Disk)
}

// checkPath refuses what cannot stand between the quotes of a configuration file.
func checkPath(path string) error {
	if strings.ContainsAny(path, `"\`) || strings.ContainsFunc(path, unicode.IsControl) || !utf8.ValidString(path) || len(path) > 127 {
		return fmt.Errorf("%q cannot be written into a configuration: use a name of up to 127 bytes without quotes, backslashes or control characters", path)
	}
	return nil
}

func (s *Spec) Disks() (count int) {
	for _, n := range s.Nodes {
		if n.Disk != "" {
			count++
		}
	}
	return count
}

// Slots is the number of bitmap slots: one for each other node, and two for later ones.
func (s *Spec) Slots() uint32 { return uint32(min(len(s.Nodes)+1, md.MaxNodes-1)) }

// Name is the host without a user.
func (n *Node) Name() string { return n.Host[strings.IndexByte(n.Host, '@')+1:] }

func (s *Spec) Node(host string) (*Node, error) {
	for _, n := range s.Nodes {
		if n.Host == host || n.Name() == host {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%q is none of the nodes on the command line: write the host as it stands there", host)
}

func (s *Spec) nodeWithDisk(host string) (*Node, error) {
	n, err := s.Node(host)
	if err == nil && n.Disk == "" {
		return nil, fmt.Errorf("%s has no disk: name a node that has one", host)
	}
	return n, err
}

// KeptNode returns the node whose data shall stay, or nil.
func (s *Spec) KeptNode() *Node {
	for _, n := range s.Nodes {
		if n.Keep {
			return n
		}
	}
	return nil
}

// KeepData names the one node whose data shall stay.
func (s *Spec) KeepData(host string) error {
	n, err := s.nodeWithDisk(host)
	if err != nil {
		return err
	}
	if other := s.KeptNode(); other != nil && other != n {
		return errors.New("the data of only one node can stay, because all disks become copies of it: give the option once")
	}
	n.Keep = true
	return nil
}

// Overwrite allows that the data of a node are destroyed.
func (s *Spec) Overwrite(host string) error {
	n, err := s.nodeWithDisk(host)
	if err == nil {
		n.Overwrite = true
	}
	return err
}

// SetMetaDisk takes HOST:DEVICE.
func (s *Spec) SetMetaDisk(arg string) error {
	host, path, ok := strings.Cut(arg, ":/")
	if !ok {
		return fmt.Errorf("%q is not HOST:/dev/DISK: write it as in alpha:/dev/sdc", arg)
	}
	n, err := s.nodeWithDisk(host)
	if err != nil {
		return err
	}
	n.MetaDisk = "/" + path
	return checkPath(n.MetaDisk)
}

// SetAddress takes HOST:ADDRESS.
func (s *Spec) SetAddress(arg string) error {
	for _, n := range s.Nodes {
		text, ok := strings.CutPrefix(arg, n.Host+":")
		if !ok {
			text, ok = strings.CutPrefix(arg, n.Name()+":")
		}
		if addr, err := netip.ParseAddr(text); ok && err == nil {
			n.Address = addr.Unmap()
			return nil
		}
	}
	return fmt.Errorf("%q is not HOST:ADDRESS: write a node of the command line and an IP address, as in alpha:192.0.2.1", arg)
}

var optionValue = pattern.Lazy(`^[A-Za-z0-9_.-]+$`)

// SetOption takes NAME=VALUE for an option of the sections options, net and disk.
func (s *Spec) SetOption(arg string) error {
	name, value, _ := strings.Cut(arg, "=")
	for _, section := range []config.Section{config.SectionOptions, config.SectionNet, config.SectionDisk} {
		o := config.Find(section, name)
		if o == nil || o.Name == "shared-secret" || !optionValue().MatchString(value) {
			continue
		}
		setting := config.Setting{Option: o, Value: value}
		if _, err := config.Parse(arg, fmt.Appendf(nil, "common { %v { %s } }", section, setting.Statement())); err != nil {
			return err
		}
		s.Options = append(s.Options, setting)
		return nil
	}
	return fmt.Errorf("%q is not NAME=VALUE: name an option of the sections options, net or disk other than shared-secret, as in auto-promote=no", arg)
}

// BackupSource is the backup from which "init --from" creates a resource.
type BackupSource struct {
	Location backup.Destination
	Backup   string // If it is empty, init takes the backup of an unfinished init, or else the newest.
	DataOnly bool   // The configuration, the failover service and the schedule in the backup are ignored.
	Progress func(step string, done, total int64)
}

// Voters counts the nodes and the witness.
func (s *Spec) Voters() int {
	if s.Witness != nil && s.Witness.Address != "" {
		return len(s.Nodes) + 1
	}
	return len(s.Nodes)
}
