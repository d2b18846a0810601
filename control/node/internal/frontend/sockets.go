package frontend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/nbd"
	"github.com/urbd/urbd/ublk/uapi"
)

// Sockets is the Driver whose devices are NBD servers on Unix sockets, RUNDIR/nbd/MINOR.sock. A machine
// without ublk has only this driver. Like block devices, the sockets and their clients outlive a daemon
// that ends as planned; see socketholder.go.
type Sockets struct {
	dir           string
	confFile      string
	holderCommand []string
	log           zerolog.Logger
	volumes       Volumes

	mu        sync.Mutex
	inherited bool // The sockets that the previous daemon left have been taken over.
	devs      map[int]*socketDevice
}

// SocketConfig is the configuration of Sockets.
type SocketConfig struct {
	Dir           string   // The folder of the sockets.
	ConfFile      string   // The file that says which volumes are sockets, and who may connect to them.
	HolderCommand []string // It starts the process that holds the sockets between two daemons.
	Log           zerolog.Logger
}

// Volumes is what Sockets needs to know of the volumes behind its devices. id is the volume's minor.
type Volumes interface {
	// Names returns the export names under which clients may ask for a volume.
	Names(id int) []string
	// Tag returns the tag that the journal has for the volume's device, or 0.
	Tag(id int) uint64
	// IsMidUpgrade reports whether the previous daemon still serves some of the volumes.
	IsMidUpgrade() bool
	// Gate returns the function that admits or refuses each new client.
	Gate(id int) nbd.Gate
	// OnClientChange returns the function that is called when a client has come or gone. That function
	// must not block.
	OnClientChange(id int) func()
}

// NewSockets makes the folder of the sockets, and returns a driver without devices.
func NewSockets(cfg SocketConfig, volumes Volumes) (*Sockets, error) {
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("folder of the NBD sockets: %w", err)
	}
	return &Sockets{dir: cfg.Dir, confFile: cfg.ConfFile, holderCommand: cfg.HolderCommand, log: cfg.Log,
		volumes: volumes, devs: map[int]*socketDevice{}}, nil
}

// socketDevice is one socket, described in the terms of ublk.
type socketDevice struct {
	info   uapi.DevInfo
	server *nbd.Server // It is nil until SetParams is called.
	link   string      // The path of the link to the socket, or "".
}

// largestSocketIO is the largest request that is not split. Clients choose their own sizes, but a peer
// accepts no more than this at once.
const largestSocketIO = 1 << 20

// Path returns the path of a device's socket.
func (s *Sockets) Path(id int) string { return filepath.Join(s.dir, fmt.Sprintf("%d.sock", id)) }

// LivePath is Path for a device that has been started, and "" for any other. Unlike Has it does not take
// over the sockets of the previous daemon.
func (s *Sockets) LivePath(id int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.devs[id]; d == nil || d.info.State == uapi.DevDead {
		return ""
	}
	return s.Path(id)
}

// Clients returns the clients of a device, including those that are still in their handshake.
func (s *Sockets) Clients(id int) []nbd.Client {
	s.mu.Lock()
	d := s.devs[id]
	s.mu.Unlock()
	if d == nil || d.server == nil {
		return nil
	}
	return d.server.Clients()
}

// Server returns the NBD server of a device, or nil if there is none.
func (s *Sockets) Server(id int) *nbd.Server {
	d, err := s.find(id)
	if err != nil {
		return nil
	}
	return d.server
}

func (s *Sockets) Uses(ids []int) map[int]ublk.Use {
	s.mu.Lock()
	defer s.mu.Unlock()
	used := map[int]ublk.Use{}
	for _, id := range ids {
		if d := s.devs[id]; d != nil && d.server != nil {
			open, writable := d.server.Use()
			used[id] = ublk.Use{Open: open, Descriptor: open, Writable: writable}
		}
	}
	return used
}

// find returns a device, or ENODEV if there is none.
func (s *Sockets) find(id int) (*socketDevice, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inherit()
	if d := s.devs[id]; d != nil {
		return d, nil
	}
	return nil, fmt.Errorf("NBD socket of minor %d: %w", id, unix.ENODEV)
}

// Has reports whether a device is a socket of this driver.
func (s *Sockets) Has(id int) bool {
	_, err := s.find(id)
	return err == nil
}

func (s *Sockets) setState(d *socketDevice, state uint16) {
	s.mu.Lock()
	d.info.State = state
	s.mu.Unlock()
}

func (s *Sockets) Add(_ context.Context, o ublk.AddOptions) (uapi.DevInfo, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inherit()
	if s.devs[o.ID] != nil {
		return uapi.DevInfo{}, fmt.Errorf("NBD socket of minor %d: %w", o.ID, unix.EEXIST)
	}
	d := &socketDevice{info: uapi.DevInfo{
		DevID: uint32(o.ID), NrHWQueues: 1, QueueDepth: o.Depth, MaxIOBufBytes: o.MaxIOBytes,
		State: uapi.DevDead, SrvPID: int32(os.Getpid()), SrvFlags: o.Tag,
	}}
	s.devs[o.ID] = d
	return d.info, nil
}

// Info reports a device whose engine has died as quiesced, so that the next engine takes it over.
func (s *Sockets) Info(_ context.Context, id int) (uapi.DevInfo, error) {
	d, err := s.find(id)
	if err != nil {
		return uapi.DevInfo{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.info.State == uapi.DevLive && !d.server.Served() {
		d.info.State = uapi.DevQuiesced
	}
	return d.info, nil
}

// largestZeroes is the most that the core takes in one write of zeroes. A socket does the parts of a client's range one
// after the other, so it does not keep to the smaller limit of a block device. A daemon that takes the client over cuts
// the range by its own limit.
const largestZeroes = 128 << 20

func (s *Sockets) SetParams(_ context.Context, id int, p uapi.Params) error {
	d, err := s.find(id)
	if err != nil {
		return err
	}
	may, _, err := s.rights(id)
	if err != nil {
		return err
	}
	server := nbd.New(nbd.Config{Path: s.Path(id), Mode: may.Mode, UID: may.UID, GID: may.GID, Depth: int(d.info.QueueDepth)}, nbd.Export{
		Size: p.Basic.DevSectors << 9, Block: 1 << p.Basic.LogicalBSShift, Preferred: max(uint32(1)<<p.Basic.IOMinShift, 4096),
		MaxIO: d.info.MaxIOBufBytes, MaxDiscard: uint64(p.Discard.MaxSectors) << 9, MaxZeroes: largestZeroes,
		ReadOnly: p.Basic.Attrs&uapi.AttrReadOnly != 0, Names: s.volumes.Names(id),
	}, s.volumes.Gate(id))
	s.watchClients(id, server)
	s.mu.Lock()
	d.server = server
	s.mu.Unlock()
	return nil
}

// watchClients arranges that the node hears when clients come or go, and that the loss of a client is
// logged.
func (s *Sockets) watchClients(id int, server *nbd.Server) {
	server.Notify(s.volumes.OnClientChange(id))
	server.NotifyLoss(func(who nbd.Client, why error) {
		s.log.Warn().Err(why).Int("minor", id).Str("client", who.Name).Int("pid", who.PID).Msg("a client of the socket is lost")
	})
}

// Open returns the function with which an engine begins to serve the device's clients.
func (s *Sockets) Open(_ context.Context, info *uapi.DevInfo) (engine.OpenQueue, func(), error) {
	d, err := s.find(int(info.DevID))
	if err != nil {
		return nil, nil, err
	}
	open, discard := OpenOnce(bind.Socket(d.server), func() {})
	return open, discard, nil
}

func (s *Sockets) Start(_ context.Context, id, _ int) error {
	d, err := s.find(id)
	if err != nil {
		return err
	}
	if err := d.server.Listen(); err != nil {
		return err
	}
	s.link(id, d)
	d.server.Resume()
	s.setState(d, uapi.DevLive)
	return nil
}

func (s *Sockets) Stop(_ context.Context, id int) error {
	d, err := s.find(id)
	if err != nil {
		return err
	}
	if d.server != nil {
		d.server.Stop()
	}
	d.unlink()
	s.setState(d, uapi.DevDead)
	return nil
}

func (s *Sockets) Delete(ctx context.Context, id int) error {
	err := s.Stop(ctx, id)
	s.mu.Lock()
	delete(s.devs, id)
	s.mu.Unlock()
	return err
}

func (s *Sockets) DeleteAsync(ctx context.Context, id int) error { return s.Delete(ctx, id) }

// StartRecovery has nothing to do: new clients wait until EndRecovery.
func (s *Sockets) StartRecovery(_ context.Context, id int) error {
	_, err := s.find(id)
	return err
}

func (s *Sockets) EndRecovery(_ context.Context, id, _ int) error {
	d, err := s.find(id)
	if err == nil {
		d.server.Resume()
		s.setState(d, uapi.DevLive)
	}
	return err
}

func (s *Sockets) CanResize() bool { return true }

// UpdateSize changes the size for the clients that connect from now on.
func (s *Sockets) UpdateSize(_ context.Context, id int, sectors uint64) error {
	d, err := s.find(id)
	if err == nil {
		d.server.Resize(sectors << 9)
	}
	return err
}

// WentLive returns the major 0, because the kernel has no numbers for a socket.
func (s *Sockets) WentLive(id int) (major, minor uint32, err error) { return 0, uint32(id), nil }

// disconnectTimeout is how long Claim waits for a client that is about to disconnect.
const disconnectTimeout = 500 * time.Millisecond

// WriteOut has nothing to do: there is no page cache between the clients and the daemon.
func (s *Sockets) WriteOut(context.Context, int, time.Duration) error { return nil }

// Idle has nothing to do: Uses sees all clients.
func (s *Sockets) Idle(context.Context, int, time.Duration) error { return nil }

// SetReadOnly has nothing to do: a client is refused when it connects.
func (s *Sockets) SetReadOnly(context.Context, int, bool) error { return nil }

func (s *Sockets) IsReadOnly(int) bool { return false }

// Announce has nothing to do: udev does not know of sockets.
func (s *Sockets) Announce(int) error { return nil }

func (s *Sockets) Claim(ctx context.Context, id int, _ time.Duration) (func() error, error) {
	d, err := s.find(id)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, disconnectTimeout)
	defer cancel()
	release, users := d.server.Claim(ctx)
	if len(users) == 0 {
		return func() error { release(); return nil }, nil
	}
	return nil, &ublk.BusyError{Path: s.Path(id), Holders: holders(users)}
}

func holders(clients []nbd.Client) (all []ublk.Holder) {
	for _, c := range clients {
		all = append(all, ublk.Holder{PID: c.PID, Comm: c.Name, How: "open", Since: c.Since})
	}
	return all
}

func (s *Sockets) KnownUsers(id int) []ublk.Holder {
	if server := s.Server(id); server != nil {
		return holders(server.Admitted())
	}
	return nil
}

func (s *Sockets) FindUsers(_ context.Context, id int) ([]ublk.Holder, error) {
	return s.KnownUsers(id), nil
}

// Close leaves the devices to the next daemon.
func (s *Sockets) Close() error { return s.leave(s.holderSocket(), func(int) bool { return true }) }

// leave hands some devices to a holder process. It removes those of them that cannot be handed over.
func (s *Sockets) leave(holder string, goes func(id int) bool) error {
	going := func() []int {
		return slices.DeleteFunc(slices.Collect(maps.Keys(s.devs)), func(id int) bool { return !goes(id) })
	}
	s.mu.Lock()
	errs := []error{s.handToHolder(holder, going())}
	rest := going()
	s.mu.Unlock()
	for _, id := range rest {
		errs = append(errs, s.Delete(context.Background(), id))
	}
	return errors.Join(errs...)
}

// Unused returns nil for a socket, because its clients are known without asking the kernel.
func (s *Sockets) Unused(context.Context, int) error { return nil }
