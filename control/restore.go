package control

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/jsonform"
)

// Restore is the last restore of a backup into a resource. The same JSON is in the facts, in the notes between daemons and
// in a file on each node with a disk.
type Restore struct {
	// Version orders the versions of this record. It is 0 if there has been no restore.
	Version int64 `json:"turn,omitempty"`
	// Volumes lists the volumes that have only a part of the backup. It is empty once the restore has ended, or has
	// been given up.
	Volumes []int `json:"volumes,omitempty"`

	Node        string `json:"node,omitempty"`    // Where the command was given.
	Destination string `json:"folder,omitempty"`  // The backup destination, as that node reaches it.
	Backup      string `json:"state,omitempty"`   // The name of the backup.
	PinName     string `json:"holder,omitempty"`  // The name under which the backup is pinned at its destination, if it is.
	IsPart      bool   `json:"is-part,omitempty"` // The command has named one volume of several.
	// IsDestinationReadOnly says that the restore writes nothing to the destination, which belongs to another site.
	IsDestinationReadOnly bool `json:"leaves-folder,omitempty"`

	// WhyUnknown says why this node does not know whether a restore is unfinished. It is neither stored nor taken from
	// a peer.
	WhyUnknown string `json:"doubt,omitempty"`
}

// IsUnfinished reports whether any volume may have only a part of the backup.
func (r Restore) IsUnfinished() bool { return len(r.Volumes) > 0 || r.WhyUnknown != "" }

// Has reports whether this volume may have only a part of the backup.
func (r Restore) Has(volume int) bool {
	return slices.Contains(r.Volumes, volume) || r.WhyUnknown != ""
}

// Refusal says why nobody may use the resource, and what to do. It is for a restore that is unfinished.
func (r Restore) Refusal(resource string) string {
	what := cmp.Or(r.WhyUnknown, fmt.Sprintf("a restore of the backup %s has not ended, so %s has only a part of it", r.Backup, resource))
	return fmt.Sprintf("%s. 'urbdadm health %s' says how to finish the restore, or to give it up", what, resource)
}

// RestoreFacts are what a node knows of the last restore, and who else knows it.
type RestoreFacts struct {
	Restore
	IsStored   bool   `json:"is-stored,omitempty"` // This node's file has this version, or the node needs no file.
	StoreError string `json:"store-error,omitempty"`
	// Awaited are the connected peers that have not stored this version yet. Silent are those that know nothing of restores,
	// as kernel DRBD does not.
	Awaited []string `json:"awaited,omitempty"`
	Silent  []string `json:"silent,omitempty"`
	// PeerErrors says, by the name of an awaited peer, why that peer has failed to store this version.
	PeerErrors map[string]string `json:"peer-errors,omitempty"`
}

// Restore decodes Facts.Restore. It is the zero value without the facts.
func (r *Resource) Restore() (f RestoreFacts) {
	if jsonform.Unmarshal([]byte(r.Facts.Restore), &f) != nil {
		return RestoreFacts{}
	}
	return f
}

// restoreTracker is a Backend that remembers restores. Its methods return at once.
type restoreTracker interface {
	// SetRestore stores next as the new record. next.Version has to be that of the record which it replaces.
	SetRestore(resource string, next Restore) Result
	// AdmitRestorer lets clients of the NBD sockets in for a few seconds although a restore is unfinished, or ends that.
	AdmitRestorer(resource string, admits bool) Result
}

// restore answers CmdRestore.
func (q *request) restore() Result {
	backend, ok := q.backend.(restoreTracker)
	if !ok {
		return Fail(genl.ErrInvalidRequest, "this daemon remembers no restores")
	}
	var p genl.RestoreParms
	_, err := q.m.Get(&p)
	if r := q.decoded(err); !r.Succeeded() {
		return r
	}
	if p.Record == "" {
		return backend.AdmitRestorer(q.res.Name, p.Admits)
	}
	var next Restore
	if err := jsonform.Unmarshal([]byte(p.Record), &next); err != nil {
		return Fail(genl.ErrInvalidRequest, "the record of the restore: %v", err)
	}
	return backend.SetRestore(q.res.Name, next)
}
