// Package controller is the driver's part that knows the whole cluster. Package decide makes its decisions.
//
//	sidecars --CSI--> service.go, create.go   make, grow and delete volumes
//	                  source.go               fill a new volume from a snapshot or another volume
//	                  snapshots.go            note which snapshots are wanted
//	                  list.go                 list the volumes and their health
//	each second       watch.go                failover, by every controller; labels, events and repairs, by the leader
//	                  steps.go                what both do to Secrets and agents; planner.go runs urbdadm
//	                  archives.go             snapshots, scheduled backups and deletions; tasks.go has the agents do them
//	                  survey.go               the agents' reports and findings
//	                  usage.go                which pods use which volumes
//	                  witness.go              the cluster's witness
//	an administrator  health.go, metrics.go   report the health of all volumes
//	                  rescue.go               goes on from the last disk, and removes what is left over
//	                  recover.go              lists the backup location, and restores claims from it
//
// controller.go has the options, and the interface to Kubernetes.
//
// Nothing here remembers how far an operation has come. Each operation begins with the Secret and the nodes' reports,
// and may be ended at any point.
package controller

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// Cluster is what the controller needs of Kubernetes. The methods without a context answer from a cache.
type Cluster interface {
	Nodes() []decide.Node
	Volumes() []*volume.Volume
	Archives() []*volume.Archive
	// Claims has the volumes that have a PersistentVolume, by their ids.
	Claims() map[string]Claim
	// Pods returns those that have not ended, and use the claim NAMESPACE/NAME.
	Pods(claim string) []Pod

	// ReadVolumes reads the Secret of one volume, or with "" those of all.
	ReadVolumes(ctx context.Context, id string) ([]*volume.Volume, error)
	// Store makes a Secret, or replaces the one with the volume's Version. It sets the new Version.
	Store(ctx context.Context, v *volume.Volume) error
	Forget(ctx context.Context, v *volume.Volume) error
	// ReadArchive returns an empty archive without a Version for a volume that has none.
	ReadArchive(ctx context.Context, id string) (*volume.Archive, error)
	StoreArchive(ctx context.Context, a *volume.Archive) error
	ForgetArchive(ctx context.Context, a *volume.Archive) error
	ReadSecret(ctx context.Context, name string) (map[string][]byte, error)
	// HasNamespace reports whether a namespace exists.
	HasNamespace(ctx context.Context, name string) (bool, error)
	Label(ctx context.Context, node, id string, isSet bool) error
	DeletePod(ctx context.Context, p Pod) error
	// EvictPod ends a pod in order, if its disruption budget allows that.
	EvictPod(ctx context.Context, p Pod) error
	// Guard reads the guards, and makes them as plan says. Both maps are by the nodes' names.
	Guard(ctx context.Context, plan func(has map[string]decide.Guard) map[string]decide.Guard) error
	Tell(ctx context.Context, c Claim, e Event) error
}

// A Claim is a PersistentVolumeClaim. Its name is empty for a PersistentVolume that is not bound.
type Claim struct{ Namespace, Name, UID, Class, AccessMode string }

func (c Claim) String() string { return c.Namespace + "/" + c.Name }

// A Pod is one with claims.
type Pod struct {
	Namespace, Name, UID string
	Node                 string
	Claims               []string               // NAMESPACE/NAME
	MayMove              bool                   // Its owner makes it anew, and it has not opted out.
	IsStuck              bool                   // The scheduler has found no node for it.
	CanRun               func(node string) bool // See decide.Pod.
}

// An Event is shown on a claim.
type Event struct {
	IsWarning       bool
	Reason, Message string
}

// Options are a controller's command line.
type Options struct {
	TLSDir        string
	AgentPort     uint16
	Network       netip.Prefix  // The network for replication. The zero value stands for the Nodes' own addresses.
	FailOverAfter time.Duration // How long a node has to be lost before its pods are deleted.
	RebuildAfter  time.Duration // How long a node may stay away before its copies are rebuilt.

	Witness          string // The address of the witness, or "".
	WitnessTokenFile string

	Location       string // The backup location, as restic's --repo takes it, or "".
	LocationSecret string // The name of the Secret with its password and keys.

	SkipsLately bool // Leave out the findings about the last minutes, whose cause may be over.
}

// plannersAtOnce bounds how many volumes are set up at once, because each starts processes on its nodes.
const plannersAtOnce = 4

// A Controller is one of the two in a cluster.
type Controller struct {
	Options
	cluster Cluster
	agents  *link.Client
	log     zerolog.Logger

	term      atomic.Pointer[context.Context] // The present term as leader. The context ends with the Lease.
	locks     volume.Locks
	placing   sync.Mutex    // It is held from the check of numbers and space until the Secret has reserved them.
	creations chan struct{} // A semaphore for the calls of CreateVolume.
	lookups   chan struct{} // A semaphore for the calls of findBackup.

	mu               sync.Mutex
	heard            map[string]answer           // The last answer of each node's agent.
	findings         map[string]*volume.Findings // The last findings, by node.
	witnessAddresses []netip.Addr
	failures         map[string]time.Time // By volume, when its claim last got an event about a failed repair.
	busy             map[string]bool      // The keys of the jobs that run in the background.
	jobFailures      map[string]time.Time // By volume, when the work on its repository has last failed.
	archiveChanged   chan struct{}        // It is closed and replaced by announceArchive.
}

// New returns a controller that does nothing yet.
func New(o Options, cluster Cluster, log zerolog.Logger) *Controller {
	return &Controller{Options: o, cluster: cluster, agents: link.NewClient(o.TLSDir), log: log, creations: make(chan struct{}, plannersAtOnce),
		heard: map[string]answer{}, findings: map[string]*volume.Findings{}, failures: map[string]time.Time{}, busy: map[string]bool{},
		jobFailures: map[string]time.Time{}, archiveChanged: make(chan struct{}), lookups: make(chan struct{}, lookupsAtOnce)}
}

// Lead lets this controller change volumes until term ends.
func (c *Controller) Lead(term context.Context) { c.term.Store(&term) }

// leading returns the current term, or nil.
func (c *Controller) leading() context.Context {
	if term := c.term.Load(); term != nil && (*term).Err() == nil {
		return *term
	}
	return nil
}

// IsLeader reports whether this controller may change volumes.
func (c *Controller) IsLeader() bool { return c.leading() != nil }

// occupy marks all of the keys as busy, or none if one is busy already. It returns the function that frees them, or
// nil.
func (c *Controller) occupy(keys ...string) (release func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		if c.busy[key] {
			return nil
		}
	}
	for _, key := range keys {
		c.busy[key] = true
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, key := range keys {
			delete(c.busy, key)
		}
	}
}

// start runs a job in the background, unless one with its key is running.
func (c *Controller) start(key string, job func()) {
	if release := c.occupy(key); release != nil {
		go func() {
			defer release()
			job()
		}()
	}
}
