package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/internal/certs"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/control/node/internal/linkwatch"
	"github.com/urbd/urbd/control/node/internal/netns"
	"github.com/urbd/urbd/control/node/internal/syncorder"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/internal/ondisk/knownpeers"
	"github.com/urbd/urbd/internal/proc/umh"
	"github.com/urbd/urbd/internal/scrub"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/tcp"
	"github.com/urbd/urbd/ublk"
)

// Config is the configuration of a node.
type Config struct {
	RunDir  string        // The folder with the state of the running daemon, usually /run/urbd.
	VarLib  string        // The folder for votes and sizes of backing devices, usually /var/lib/urbd. If empty, none are kept.
	Self    string        // The path of the daemon's program, which also runs the helper processes.
	Sockets string        // The file that says which volumes are NBD sockets although there is ublk, and who may use them.
	Adm     string        // The path of urbdadm, which runs the handlers. If empty, none are run.
	Depth   uint16        // The queue depth of a block device; 0 means 128.
	MaxIO   uint32        // The largest request in bytes; 0 means 128 KiB.
	Major   uint32        // The block major in the node's registry; 0 means any free one.
	Grace   time.Duration // How long a Primary waits for its peers after a restart; 0 means 1 s.
	Log     zerolog.Logger
	Logbook *logbook.Book // It gets the lines of Log. If it is nil, health is told of none.

	// LocalFlush answers a flush as soon as the Primary's own disk has done it, as DRBD does.
	LocalFlush bool

	// BlockDevicesOnly leaves volumes without a device while the machine has no ublk driver. They would be NBD sockets otherwise.
	BlockDevicesOnly bool

	// MaxResyncs is how many volumes may synchronise at once; 0 means all.
	MaxResyncs int

	// ChecksumCache is how many bytes of stored checksums may be in memory.
	ChecksumCache int64

	// Crashed says that the previous daemon crashed by itself, and was not stopped or killed. A request
	// that its engines were working on may be the cause.
	Crashed bool

	testDriver func(context.Context) (frontend.Driver, error) // Tests set this to replace ublk.
}

// majorName is the name of the node's block major in the registry.
const majorName = "urbd"

// Node holds all resources of a daemon. It implements control.Backend.
type Node struct {
	cfg       Config
	registry  *ublk.Registry
	major     uint32
	connector tcp.Connector // All resources share its listeners.
	umh       umh.Runner    // It runs the handlers.
	portsMu   sync.Mutex    // It is held during keepPorts.

	wrapBlanker atomic.Pointer[func(bind.Blanker) bind.Blanker] // Tests set this to delay a zeroing.

	mu           sync.Mutex // It guards the next four fields.
	viewListener io.Closer  // It is nil until the node has recovered.
	resources    map[string]*resource
	driver       frontend.Driver // It is nil until the first device is needed.
	closed       bool

	publisher     publisher
	openWatcher   openWatcher
	syncOrder     *syncorder.Order
	checksumCache *engine.ChecksumCache
	backfillSlot  scrub.BackfillLock
	ownKey        *knownpeers.OwnKey
	knownDisks    *knowndisks.Book // It is nil if Config.VarLib is empty.
	certificates  certs.Cache
	namespaces    netns.Table
	folderChecks  folderChecks

	votesUnwritable atomic.Bool // The last check of watchVoteFolder has found the folder unwritable.

	hint           atomic.Pointer[func(resource string)] // See SubscribeToHints.
	endFolderWatch func()

	watchesNamespaces atomic.Bool // The goroutine of watchNamespaces runs.
	hasSuccessor      atomic.Bool // ExpectSuccessor was called.
	isMidUpgrade      atomic.Bool // The previous daemon still serves some of the resources.
	readiness         readiness
	linkWatcher       *linkwatch.Watcher // It is nil if links and addresses are not watched.
}

var _ control.Backend = (*Node)(nil)

// New makes a node without resources. Recover brings back the resources of the previous daemon.
func New(cfg Config) (*Node, error) {
	if cfg.Depth == 0 {
		cfg.Depth = 128
	}
	if cfg.MaxIO == 0 {
		cfg.MaxIO = 128 << 10
	}
	if cfg.Grace == 0 {
		cfg.Grace = time.Second
	}
	for _, row := range []*statefile.Row{statefile.Journal, statefile.Udev, statefile.Minor, statefile.RequestJournal} {
		if err := os.MkdirAll(row.Folder(cfg.RunDir), 0o755); err != nil {
			return nil, fmt.Errorf("run directory: %w", err)
		}
	}
	n := &Node{cfg: cfg, registry: ublk.NewRegistry(), resources: map[string]*resource{},
		umh: umh.Runner{Socket: filepath.Join(cfg.RunDir, "handlers.sock"), Self: []string{cfg.Self, "run-handler"}}}
	if err := n.registry.ReserveKernel(); err != nil {
		cfg.Log.Warn().Err(err).Msg("the kernel's block majors are not known")
	}
	var err error
	if n.major, err = n.registry.Register(cfg.Major, majorName); err != nil {
		return nil, err
	}
	n.openWatcher.closeExpected = make(chan struct{}, 1)
	n.namespaces.File = n.runPath("namespaces.json")
	n.namespaces.OnRefusal = func(err error) {
		cfg.Log.Warn().EmbedObject(markOfDamage(err)).Err(err).Msg("the network namespaces of the paths are not known")
	}
	n.checksumCache, n.backfillSlot = engine.NewChecksumCache(cfg.ChecksumCache), scrub.NewBackfillLock()
	n.syncOrder = syncorder.Start(syncorder.Config{RunDir: cfg.RunDir, MaxResyncs: cfg.MaxResyncs, Log: cfg.Log, Tell: n.orderResync})
	if cfg.VarLib != "" {
		n.knownDisks = knowndisks.Open(cfg.VarLib)
		n.noteMountedDisks()
	}
	n.ownKey = n.newOwnKey()
	n.publisher.init(n)
	n.endFolderWatch = n.watchVoteFolder()
	if n.linkWatcher, err = linkwatch.Start(n.connector.Retry, cfg.Log); err != nil {
		cfg.Log.Warn().Err(err).Msg("links and addresses are not watched: connections may come back later")
	}
	return n, nil
}

// ErrStuck is the error of a Close that has given up while an engine still runs.
var ErrStuck = errors.New("a resource did not stop")

// closeTimeout is how long the disks may take to finish their I/O when the daemon stops. I/O that takes
// longer ends with the process.
const closeTimeout = 20 * time.Second

// Close drains all resources and stops their engines. Block devices that have not been removed stay, and their I/O
// waits for the next daemon.
func (n *Node) Close() error {
	n.mu.Lock()
	all := n.resourcesLocked()
	n.closed = true
	n.mu.Unlock()
	n.endViews()
	n.endFolderWatch()
	if n.linkWatcher != nil {
		n.linkWatcher.Close()
	}
	err := leaveAll(all, closeTimeout)
	if errors.Is(err, ErrStuck) {
		return err
	}
	n.openWatcher.stop()
	n.publisher.stop()
	n.syncOrder.Stop()
	n.mu.Lock()
	driver := n.driver
	n.driver = nil
	n.mu.Unlock()
	if driver != nil {
		err = errors.Join(err, driver.Close())
	}
	return err
}

// resourcesLocked is resourceList for a caller that holds n.mu.
func (n *Node) resourcesLocked() []*resource {
	all := make([]*resource, 0, len(n.resources))
	for _, r := range n.resources {
		all = append(all, r)
	}
	return all
}

// find returns a resource. It returns nil if the resource has gone since package control checked the
// request.
func (n *Node) find(name string) *resource {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resources[name]
}

// change runs f with the admin lock of a resource held. Afterwards the resource's devices are reconciled and its
// changes published.
func (n *Node) change(ctx context.Context, name string, f func(*resource) control.Result) control.Result {
	r := n.find(name)
	if r == nil {
		return control.Fail(genl.ErrResNotKnown, "unknown resource")
	}
	if err := r.lockAdmin(ctx); err != nil {
		return control.Fail(genl.ErrIntr, "%v", err)
	}
	defer n.publisher.changed(name)
	defer r.reconcileSoon()
	defer r.unlockAdmin()
	defer r.holdNoEvents()()
	return f(r)
}

// changeVolume is like change, but finds the resource by a minor, and also passes that minor's volume to f.
func (n *Node) changeVolume(ctx context.Context, minor uint32, f func(*resource, *volume) control.Result) control.Result {
	unknown := control.Fail(genl.ErrMinorInvalid, "unknown minor")
	r, _ := n.findMinor(minor)
	if r == nil {
		return unknown
	}
	return n.change(ctx, r.name(), func(r *resource) control.Result {
		v := r.volumeByMinor(minor)
		if v == nil {
			return unknown
		}
		return f(r, v)
	})
}

// changePeer is like change, but also passes the connection to the given peer to f.
func (n *Node) changePeer(ctx context.Context, p control.Peer, f func(*resource, *connection) control.Result) control.Result {
	return n.change(ctx, p.Resource, func(r *resource) control.Result {
		c := r.connectionTo(p.NodeID)
		if c == nil {
			return control.Fail(genl.ErrInvalidRequest, "unknown connection")
		}
		return f(r, c)
	})
}

// findMinor returns the resource and volume of a minor.
func (n *Node) findMinor(minor uint32) (*resource, *volume) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.resources {
		if v := r.volumeByMinor(minor); v != nil {
			return r, v
		}
	}
	return nil, nil
}

// runPath returns the path of a file in the run directory.
func (n *Node) runPath(parts ...string) string {
	return filepath.Join(append([]string{n.cfg.RunDir}, parts...)...)
}

// resourceList returns the resources in no particular order.
func (n *Node) resourceList() []*resource {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.resourcesLocked()
}

func appendError(errs []error, err error) []error {
	if err != nil {
		errs = append(errs, err)
	}
	return errs
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func sectors(n uint64) unit.Sector { return unit.Sector(n) }

const forever = 100 * 365 * 24 * time.Hour
