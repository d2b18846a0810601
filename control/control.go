package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// This file answers one admin request. The netlink server calls Do, which looks the command up in handlers.go and locks
// the resource if the command changes it. It then finds the volume, connection or peer device that the command names,
// and runs the handler. The handler decodes and checks the parameters, and calls the Backend. The file also passes the
// Backend's events on to the listeners.

// Control answers requests out of a Backend. It is a netlink.Handler.
type Control struct {
	backend Backend
	finder  Finder
	lost    func(error) // It is called for each event that could not be sent.

	mu    sync.Mutex
	locks map[string]*resourceLock // The lock of each resource that is in use, by name.
	names sync.Mutex               // It is held by commands that hand out names, minors or addresses.

	server *netlink.Server // It is nil before Listen or ListenOn.
	ended  atomic.Bool     // Serve has returned.
}

// New returns a Control for a Backend that nobody else subscribes to. lost is told
// when an event cannot be sent; it may be nil.
func New(b Backend, lost func(error)) *Control {
	return &Control{backend: b, finder: finderOf(b), lost: lost, locks: map[string]*resourceLock{}}
}

// Listen binds the admin socket of this network namespace. The error names the
// process that has it, if one has.
func (c *Control) Listen() error { return c.listening(netlink.Listen(c)) }

// ListenOn takes the admin socket that Port returned, here or in a daemon before us.
func (c *Control) ListenOn(port *os.File) error { return c.listening(netlink.ListenOn(port, c)) }

func (c *Control) listening(s *netlink.Server, err error) error {
	if err != nil {
		return err
	}
	c.server = s
	c.backend.Subscribe(c.publish)
	if backend, ok := c.backend.(hinter); ok {
		backend.SubscribeToHints(c.hint)
	}
	return nil
}

// Port returns the admin socket, which the caller has to close. While it is open nobody else can bind the port.
func (c *Control) Port() (*os.File, error) { return c.server.Port() }

// Lend lets tools of other network namespaces in by a socket in the run directory, until the
// result is closed. Listen comes first.
func (c *Control) Lend(runDir string) (io.Closer, error) { return c.server.Lend(runDir) }

// Serve answers requests until ctx ends. Listen comes first.
// Events end with it: what happens while the daemon stops is not for cluster managers to act on.
func (c *Control) Serve(ctx context.Context) error {
	defer c.ended.Store(true)
	return c.server.Serve(ctx)
}

// publish multicasts a batch of events. It splits the batch so that each part concerns one resource.
func (c *Control) publish(batch []Event) {
	for len(batch) > 0 && !c.ended.Load() {
		n := 1
		for n < len(batch) && batch[n].ID.ResourceName == batch[0].ID.ResourceName {
			n++
		}
		if err := c.server.Multicast(messages(batch[:n])...); err != nil && c.lost != nil {
			c.lost(err)
		}
		batch = batch[n:]
	}
}

// Do answers a change or a query.
func (c *Control) Do(ctx context.Context, from netlink.Peer, m *genl.Message) (*genl.Message, error) {
	h, ok := handlers[m.Command]
	if !ok {
		return nil, &netlink.Error{Errno: unix.EOPNOTSUPP, Text: fmt.Sprintf("%v has no handler", m.Command)}
	}
	id, err := m.Context()
	if err != nil {
		return nil, err
	}
	reply := genl.NewMessage(m.Command, m.Minor, 0)
	reply.PutContext(id)
	q := &request{Control: c, ctx: ctx, pid: from.PID, m: m, id: id, minor: m.Minor, reply: reply}
	r, err := q.run(h)
	if err != nil {
		return nil, err
	}
	if r.Code == 0 {
		panic(fmt.Sprintf("control: %v was not answered", m.Command))
	}
	reply.Word = uint32(int32(r.Code))
	if len(r.Info) > 0 {
		reply.Put(&genl.CfgReply{InfoText: r.Info, Cause: r.Cause})
	}
	return reply, nil
}

// request is a request that is being answered. res, dev, conn and pd are set as far as its command needs them.
type request struct {
	*Control
	ctx   context.Context
	pid   int32 // The process that has sent the request.
	m     *genl.Message
	id    genl.CfgContext
	minor uint32
	reply *genl.Message

	res  *Resource
	dev  *Device
	conn *Connection
	pd   *PeerDevice

	broken error // It is set if the message is malformed, and becomes a netlink error.
}

// run answers a request, under the lock of its resource if the request changes that. It finds the resource of a minor
// before it takes the lock, and reads the resource's state only afterwards.
func (q *request) run(h handler) (Result, error) {
	if err := q.m.CheckTop(); err != nil {
		return decodeResult(err)
	}
	if h.names {
		q.names.Lock()
		defer q.names.Unlock()
	}
	name := q.id.ResourceName
	if q.m.Command.Need() == genl.NeedMinor {
		if owner, _ := q.finder.OwnerOf(q.minor); owner != "" {
			name = owner
		}
	}
	// CmdTellService, by which a promoter reports on its service, counts as a change only for its access rights. It
	// must neither wait for a change nor delay one.
	if q.m.Command.Kind() == genl.KindChange && q.m.Command != genl.CmdTellService {
		defer q.lock(name)()
		defer q.hint(name)
	}
	if r := q.find(name); !r.Succeeded() {
		return r, nil
	}
	r := h.do(q)
	return r, q.broken
}

// find fills in the objects that the command needs, of the resource called name.
func (q *request) find(name string) Result {
	need := q.m.Command.Need()
	switch need {
	case genl.NeedNothing:
		return OK()
	case genl.NeedMinor:
		return q.findMinor(name)
	}
	if name == "" {
		return Fail(genl.ErrInvalidRequest, "resource name is missing")
	}
	q.res = q.finder.Find(name)
	if q.res == nil {
		return Fail(genl.ErrResNotKnown, "unknown resource")
	}
	if need == genl.NeedResource {
		return OK()
	}
	if r := q.checkPeerID(q.id.PeerNodeID); !r.Succeeded() || need == genl.NeedNewPeer {
		return r
	}
	return q.findPeer(need)
}

func (q *request) findMinor(name string) Result {
	if r := q.finder.Find(name); r != nil {
		if i := slices.IndexFunc(r.Devices, func(d Device) bool { return d.Minor == q.minor }); i >= 0 {
			q.res, q.dev = r, &r.Devices[i]
		}
	}
	switch {
	case q.minor == genl.NoMinor:
		return Fail(genl.ErrInvalidRequest, "minor is missing")
	case q.dev == nil:
		return Fail(genl.ErrMinorInvalid, "unknown minor")
	case q.id.ResourceName != "" && q.id.ResourceName != q.res.Name:
		return Fail(genl.ErrInvalidRequest, "minor exists in different resource")
	case q.id.Volume != genl.NoVolume && q.id.Volume != q.dev.Volume:
		return Fail(genl.ErrInvalidRequest, "minor exists as different volume")
	}
	return OK()
}

func (q *request) checkPeerID(id uint32) Result {
	switch {
	case id == genl.NoNode:
		return Fail(genl.ErrInvalidRequest, "peer node id is missing")
	case id > maxNodeID:
		return Fail(genl.ErrInvalidRequest, "peer node id out of range")
	case id == q.res.Opts.NodeID:
		return Fail(genl.ErrInvalidRequest, "peer node id cannot be my own node id")
	}
	return OK()
}

func (q *request) findPeer(need genl.Need) Result {
	q.conn = q.res.Connection(q.id.PeerNodeID)
	if q.conn == nil {
		return Fail(genl.ErrInvalidRequest, "unknown connection")
	}
	if need == genl.NeedConnection {
		return OK()
	}
	if q.id.Volume == genl.NoVolume {
		return Fail(genl.ErrInvalidRequest, "volume is missing")
	}
	q.pd = q.conn.PeerDevice(q.id.Volume)
	if q.pd == nil {
		return Fail(genl.ErrInvalidRequest, "unknown volume")
	}
	return OK()
}

// get decodes a set of parameters over its defaults.
func (q *request) get(o *genl.OptionSet, s genl.Set) Result {
	o.SetDefaults(s)
	_, err := q.m.Get(s)
	o.NoteWritten(q.m, s)
	return q.decoded(err)
}

// change decodes new values of options over those that hold.
func (q *request) change(o *genl.OptionSet, s genl.Set) Result {
	if q.m.Word&genl.FlagSetDefaults != 0 {
		o.ResetDefaults(s)
	}
	_, err := q.m.Change(s)
	o.NoteWritten(q.m, s)
	return q.decoded(err)
}

func (q *request) decoded(err error) Result {
	r, broken := decodeResult(err)
	q.broken = broken
	return r
}

// decodeResult turns an error of decoding into DRBD's return code. It also returns the error if the whole message is
// malformed.
func decodeResult(err error) (Result, error) {
	field, isField := errors.AsType[*genl.AttrError](err)
	_, isMandatory := errors.AsType[*genl.MandatoryError](err)
	_, isInvariant := errors.AsType[*genl.InvariantError](err)
	switch {
	case err == nil:
		return OK(), nil
	case isMandatory:
		return Fail(genl.ErrMandatoryTag, "%v", err), nil
	case isInvariant:
		return Fail(genl.ErrInvalidRequest, "%v", err), nil
	case isField && field.Field != "":
		return Fail(genl.ErrMandatoryTag, "%v", err), nil
	}
	return Fail(genl.ErrMandatoryTag, "%v", err), err
}

// resourceLock is a mutex that is forgotten when nobody wants it.
type resourceLock struct {
	sync.Mutex
	users int
}

// lock waits for the resource of that name and returns the unlock function.
func (c *Control) lock(name string) func() {
	c.mu.Lock()
	l := c.locks[name]
	if l == nil {
		l = &resourceLock{}
		c.locks[name] = l
	}
	l.users++
	c.mu.Unlock()
	l.Lock()
	return func() {
		l.Unlock()
		c.mu.Lock()
		defer c.mu.Unlock()
		l.users--
		if l.users == 0 {
			delete(c.locks, name)
		}
	}
}
