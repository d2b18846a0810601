// Package volume has what the parts of the driver say to each other: the record of a volume, and a node's report.
package volume

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/pattern"
)

// These names are part of every cluster that uses the driver.
const (
	Driver = "csi.urbd.github.io"
	// NodeLabel is the topology key, which the kubelet puts on each Node that has an agent.
	NodeLabel = "urbd.github.io/node"
	// LabelPrefix and a volume's id make the label of the Nodes that may run its pods.
	LabelPrefix = "volume.urbd.github.io/"
	LabelValue  = "yes"

	// Pool is the folder of each node's records and disks.
	Pool = folders.Pool
)

// Numbers is how many volumes a cluster can have. Their ports end below those of Kubernetes' services.
const Numbers = 10000

// Phase says how far a volume has come. It never goes back.
type Phase string

// The phases, in their order.
const (
	Creating Phase = "creating" // No pod has had the volume, so it may be formatted.
	Ready    Phase = "ready"
	Deleting Phase = "deleting"
)

func (p Phase) rank() int { return slices.Index([]Phase{Creating, Ready, Deleting}, p) }

// A Volume is the definition of a volume, as the controller wants it to be. It is called the volume's record, and is
// stored in a Secret and on each member. It is unrelated to the record by which urbd's nodes elect a Primary.
type Volume struct {
	ID     string `json:"id"`     // It is also the name of the resource.
	Number int    `json:"number"` // The minor and the port follow from it.
	// Generation grows with each change. The highest one counts, if the controller has made it.
	Generation uint64 `json:"generation"`
	Phase      Phase  `json:"phase"`
	Claim      string `json:"claim,omitempty"` // NAMESPACE/NAME of the claim for which it was made.

	Size      int64  `json:"size"`
	FirstSize int64  `json:"firstSize"`       // The size with which the volume was created.
	FS        string `json:"fs,omitempty"`    // It is empty for a raw block device.
	Copies    int    `json:"copies"`          // How many members should have a disk.
	Group     string `json:"group,omitempty"` // The volume group of LVM that has the disks. It is empty for files.

	// Source is the handle of the backup, or the id of the volume, whose data take the place of mkfs. Sector is the
	// sector size of the source.
	Source string    `json:"source,omitempty"`
	Sector int       `json:"sector,omitempty"`
	Backup *Schedule `json:"backup,omitempty"` // It is nil without scheduled backups.

	Members  []Member `json:"members"`
	Former   []Member `json:"former,omitempty"`   // These nodes may still have something of the volume.
	Witness  *Witness `json:"witness,omitempty"`  // It is nil if the volume has never had one.
	Changing bool     `json:"changing,omitempty"` // Members or Witness has changed, and "urbdadm apply" has not succeeded since.

	Version string `json:"-"` // The resource version of the Secret, or "" if there is none.
}

// A Member is a node of a volume's resource.
type Member struct {
	Node    string     `json:"node"` // Kubernetes' name.
	Host    string     `json:"host"` // uname -n, which is the name in urbd's configuration.
	Address netip.Addr `json:"address"`
	Disk    bool       `json:"disk,omitempty"`
}

// A Witness is the third vote of a volume with two members. The zero value is one that the volume shall not have any more.
type Witness struct {
	Address string `json:"address,omitempty"`
	Site    string `json:"site,omitempty"` // It tells one token from another, and is no secret.
}

var isGroup = pattern.Lazy(`^[A-Za-z0-9_+][A-Za-z0-9_+.-]{0,59}$`)

// IsGroup reports whether a text can be the name of a volume group. Such a text is safe in a path and a command line.
func IsGroup(text string) bool { return isGroup().MatchString(text) }

var isID = pattern.Lazy(`^(pvc-[0-9a-f-]{35}[0-9a-f]|v-[0-9a-f]{32})$`)

// IsID reports whether a text can be the id of a volume. Such a text is safe in a path, a label and a command line.
func IsID(text string) bool { return isID().MatchString(text) }

// IDFor returns the id of the volume with a name, which may be any text.
func IDFor(name string) string {
	if IsID(name) && name[0] == 'p' {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("v-%x", sum[:16])
}

// DiskOf returns the path of a volume's disk, which is the same on all nodes.
func DiskOf(id string) string { return Pool + "/" + id + ".img" }

// RecordOf returns the path of a volume's record on a node.
func RecordOf(id string) string { return Pool + "/" + id + ".json" }

// Minor is that of the block device.
func (v *Volume) Minor() int { return 1000 + v.Number }

// Port is the TCP port of the replication.
func (v *Volume) Port() int { return 17000 + v.Number }

// Check refuses a record that no controller has written.
func (v *Volume) Check() error {
	isNameless := func(m Member) bool { return m.Node == "" || m.Host == "" || !m.Address.IsValid() }
	_, isRestored := ParseHandle(v.Source)
	hasWrongSource := v.Source != "" && !isRestored && !v.IsClone()
	hasWrongBackup := v.Backup != nil && (v.Backup.Seconds <= 0 || v.Backup.Retention.Check() != nil)
	if hasWrongSource || hasWrongBackup || !IsID(v.ID) || v.Number < 0 || v.Number >= Numbers || v.Phase.rank() < 0 || v.Size < Grain || v.Size > MaxSize ||
		v.FS != "" && MinSize(v.FS) == 0 || v.Group != "" && !IsGroup(v.Group) || slices.ContainsFunc(slices.Concat(v.Members, v.Former), isNameless) {
		return fmt.Errorf("the record of %q has a value that is impossible", v.ID)
	}
	return nil
}

// IsNewer reports whether v has come after another record of the same volume.
func (v *Volume) IsNewer(other *Volume) bool {
	return v.Generation > other.Generation || v.Generation == other.Generation && v.Phase.rank() > other.Phase.rank()
}

// Next returns a copy of the next generation, which the caller may change.
func (v *Volume) Next() *Volume {
	next := *v
	next.Generation++
	next.Members, next.Former = slices.Clone(v.Members), slices.Clone(v.Former)
	return &next
}

// Member returns the member on a node, or nil.
func (v *Volume) Member(node string) *Member {
	if i := slices.IndexFunc(v.Members, func(m Member) bool { return m.Node == node }); i >= 0 {
		return &v.Members[i]
	}
	return nil
}

// HasDisk reports whether a node shall have a disk.
func (v *Volume) HasDisk(node string) bool {
	m := v.Member(node)
	return m != nil && m.Disk
}

// IsClone reports whether the source is another volume.
func (v *Volume) IsClone() bool { return IsID(v.Source) }

// HasWitness reports whether the volume shall have a witness.
func (v *Volume) HasWitness() bool { return v.Witness != nil && v.Witness.Address != "" }

// Majority is how many members are most of them.
func (v *Volume) Majority() int { return len(v.Members)/2 + 1 }
