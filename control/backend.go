package control

import (
	"context"
	"fmt"
	"sync"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// Options of the objects, with DRBD's names and units. NewXxxConf give defaults.
type (
	// DiskConf are the options of an attached disk.
	DiskConf = genl.DiskConf
	// DeviceConf are the options of a volume, fixed by new-minor.
	DeviceConf = genl.DeviceConf
	// NetConf are the options of a connection.
	NetConf = genl.NetConf
	// ResourceOpts are the options of a resource.
	ResourceOpts = genl.ResourceOpts
	// PeerDeviceConf are the options of volume × connection.
	PeerDeviceConf = genl.PeerDeviceConf
	// Path is the pair of addresses of a path.
	Path = genl.PathParms
)

// Result is the answer to a request: DRBD's return code and lines that say why. The zero Result is not a valid answer;
// use OK, Code or Fail.
type Result struct {
	Code genl.RetCode
	Info []string
	// Cause is named only if Code stands for several things that need different advice.
	Cause state.Cause
}

// OK is success, with remarks if there are any.
func OK(info ...string) Result { return Result{Code: genl.NoError, Info: info} }

// Code is an answer that needs no words beyond the code's own.
func Code(c genl.RetCode) Result { return Result{Code: c} }

// Fail is an answer with one line of explanation.
func Fail(c genl.RetCode, format string, args ...any) Result {
	return Result{Code: c, Info: []string{fmt.Sprintf(format, args...)}}
}

// Succeeded reports whether the request was carried out.
func (r Result) Succeeded() bool { return r.Code.OK() }

// Peer names a connection.
type Peer struct {
	Resource string
	NodeID   uint32
}

// PeerVolume names a peer device.
type PeerVolume struct {
	Peer
	Volume uint32
}

// Backend is the tree of resources of a daemon. Control has checked that the
// object exists and that options are in range, and calls methods for one resource
// one at a time; Snapshot and Subscribe may be called beside them.
//
// Methods return when the change is done or refused, not when what it starts is
// over: Connect returns at once, Attach after negotiation. They must end soon
// after ctx does, with ErrIntr or SSInterrupted.
type Backend interface {
	// Snapshot returns a copy of the tree that the caller owns.
	Snapshot() []Resource
	// Subscribe sets who is told about changes. notify gets batches in the order
	// in which things happened, each after Snapshot shows it; it is called from
	// one goroutine at a time, never from an engine's thread. Called once, before
	// any other method.
	Subscribe(notify func(batch []Event))

	ResourceBackend
	DeviceBackend
	ConnectionBackend
	PeerDeviceBackend
}

// ResourceBackend changes resources.
type ResourceBackend interface {
	NewResource(ctx context.Context, name string, o ResourceOpts) Result
	// DelResource removes a resource without volumes and connections.
	DelResource(ctx context.Context, name string) Result
	RenameResource(ctx context.Context, name, newName string) Result
	// ResourceOpts replaces all options.
	ResourceOpts(ctx context.Context, name string, o ResourceOpts) Result
	// Primary promotes; force makes data UpToDate that are not known to be.
	Primary(ctx context.Context, name string, force bool) Result
	// Secondary demotes; force completes frozen I/O with errors first.
	Secondary(ctx context.Context, name string, force bool) Result
	// ForgetPeer removes an unconfigured peer from the meta data of all volumes.
	ForgetPeer(ctx context.Context, p Peer) Result
}

// DeviceBackend changes volumes, named by their minor.
type DeviceBackend interface {
	NewMinor(ctx context.Context, resource string, minor, volume uint32, c DeviceConf) Result
	// DelMinor removes a Diskless volume.
	DelMinor(ctx context.Context, minor uint32) Result
	Attach(ctx context.Context, minor uint32, c DiskConf) Result
	// DiskOpts replaces all options of the attached disk.
	DiskOpts(ctx context.Context, minor uint32, c DiskConf) Result
	Detach(ctx context.Context, minor uint32, p genl.DetachParms) Result
	Resize(ctx context.Context, minor uint32, p genl.ResizeParms) Result
	NewCurrentUUID(ctx context.Context, minor uint32, p genl.NewCUUIDParms) Result
	Invalidate(ctx context.Context, minor uint32, p genl.InvalidateParms) Result
	// SuspendIO returns when requests in flight have drained.
	SuspendIO(ctx context.Context, minor uint32, p genl.SuspendIOParms) Result
	ResumeIO(ctx context.Context, minor uint32) Result
	Outdate(ctx context.Context, minor uint32) Result
}

// ConnectionBackend changes connections and their paths.
type ConnectionBackend interface {
	NewPeer(ctx context.Context, p Peer, c NetConf) Result
	// DelPeer removes a StandAlone connection with all its paths.
	DelPeer(ctx context.Context, p Peer) Result
	NewPath(ctx context.Context, p Peer, path Path) Result
	DelPath(ctx context.Context, p Peer, path Path) Result
	Connect(ctx context.Context, p Peer, c genl.ConnectParms) Result
	// Disconnect returns when the connection is StandAlone.
	Disconnect(ctx context.Context, p Peer, force bool) Result
	// NetOpts replaces all options.
	NetOpts(ctx context.Context, p Peer, c NetConf) Result
}

// PeerDeviceBackend changes volume × connection.
type PeerDeviceBackend interface {
	// PeerDeviceOpts replaces all options.
	PeerDeviceOpts(ctx context.Context, p PeerVolume, c PeerDeviceConf) Result
	InvalidatePeer(ctx context.Context, p PeerVolume, c genl.InvalPeerParms) Result
	PauseSync(ctx context.Context, p PeerVolume) Result
	ResumeSync(ctx context.Context, p PeerVolume) Result
	StartOV(ctx context.Context, p PeerVolume, r genl.StartOVParms) Result
}

// NewPeerDeviceConf returns the defaults of a peer device.
func NewPeerDeviceConf() PeerDeviceConf { return peerDeviceDefaults() }

// peerDeviceDefaults caches the defaults. Each snapshot needs them for each peer device, and the option table is slow
// to read.
var peerDeviceDefaults = sync.OnceValue(func() (c PeerDeviceConf) {
	genl.PeerDeviceOptions.SetDefaults(&c)
	return c
})
