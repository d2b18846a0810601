// Package client reads the daemon's resources, with their options, states and facts, through the admin socket.
package client

import (
	"cmp"
	"errors"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/release"
)

// Tree has the daemon's resources, put together from its dumps.
type Tree struct {
	Resources []control.Resource
	ofNode    genl.ResourceFacts       // The facts about the folder of votes that a daemon without resources has sent.
	raw       map[rawKey]*genl.Message // The message of each object. It tells a field that was not sent from one that is zero.
}

type rawKey struct {
	cmd genl.Command
	id  genl.CfgContext
}

// Sent reports whether the daemon's message about an object had this field of this nest.
func (t *Tree) Sent(cmd genl.Command, id genl.CfgContext, nest genl.Nest, field uint16) bool {
	m := t.raw[rawKey{cmd, id}]
	return m != nil && m.HasField(nest, field)
}

// Load reads all resources, or the one of that name. It uses one dump for each kind of object, so it leaves out an
// object whose parent was created after the dump of parents.
func Load(client *netlink.Client, name string) (*Tree, error) {
	tr := &Tree{raw: map[rawKey]*genl.Message{}}
	for _, step := range []struct {
		cmd genl.Command
		add func(*genl.Message, genl.CfgContext) error
	}{
		{genl.CmdGetResources, tr.addResource},
		{genl.CmdGetDevices, tr.addDevice},
		{genl.CmdGetConnections, tr.addConnection},
		{genl.CmdGetPaths, tr.addPath},
		{genl.CmdGetPeerDevices, tr.addPeerDevice},
	} {
		if err := tr.dump(client, step.cmd, name, step.add); err != nil {
			return nil, err
		}
		if len(tr.Resources) == 0 {
			break
		}
	}
	tr.sort()
	return tr, nil
}

// LoadFacts is Load with the Facts of all objects, from a single snapshot of each resource. It returns a
// *release.Refusal if the daemon is more than one release away. Load does not, so that DRBD's commands can still take
// such a daemon down.
func LoadFacts(client *netlink.Client, name string) (*Tree, error) {
	return loadAtOnce(client, genl.CmdGetFacts, name)
}

// ConfirmPrimary is LoadFacts for a promoter, which asks several times a second. A Primary also asks its voters for a
// lease, and a later call finds their answer in the Facts. It does not say whether block devices are open, and has
// nothing about the log or the folder of the votes.
func ConfirmPrimary(client *netlink.Client, name string) (*Tree, error) {
	return loadAtOnce(client, genl.CmdConfirmPrimary, name)
}

func isUnknownCommand(err error) bool {
	refused, ok := errors.AsType[*netlink.Error](err)
	return ok && errors.Is(refused.Errno, errors.ErrUnsupported)
}

func loadAtOnce(client *netlink.Client, cmd genl.Command, name string) (*Tree, error) {
	tr := &Tree{raw: map[rawKey]*genl.Message{}}
	adders := map[genl.Command]func(*genl.Message, genl.CfgContext) error{
		genl.CmdGetResources: tr.addResource, genl.CmdGetDevices: tr.addDevice, genl.CmdGetConnections: tr.addConnection,
		genl.CmdGetPaths: tr.addPath, genl.CmdGetPeerDevices: tr.addPeerDevice,
		genl.CmdGetFacts: func(m *genl.Message, _ genl.CfgContext) error { return Get(m, &tr.ofNode) },
	}
	err := tr.dump(client, cmd, name, func(m *genl.Message, id genl.CfgContext) error {
		if add := adders[m.Command]; add != nil {
			return add(m, id)
		}
		return nil // A later release may tell of more kinds of objects.
	})
	if isUnknownCommand(err) {
		err = release.Accept("the daemon", release.TooOld)
	} else if err == nil {
		err = tr.acceptLevel(name)
	}
	if err != nil {
		return nil, err
	}
	tr.sort()
	return tr, nil
}

// acceptLevel refuses a daemon that is more than one release away. It cannot tell, and returns nil, if the daemon lacks
// the one resource that it was asked for.
func (t *Tree) acceptLevel(name string) error {
	if name == "" && len(t.Resources) == 0 {
		return t.ofNode.AcceptLevel()
	}
	for i := range t.Resources {
		if err := t.Resources[i].Facts.AcceptLevel(); err != nil {
			return err
		}
	}
	return nil
}

// VoteFolder returns facts that have what LoadFacts has learned of the folder of the node's votes.
func (t *Tree) VoteFolder() genl.ResourceFacts {
	if len(t.Resources) > 0 {
		return t.Resources[0].Facts
	}
	return t.ofNode
}

func (t *Tree) sort() {
	control.Sort(t.Resources)
	for i := range t.Resources {
		slices.SortStableFunc(t.Resources[i].Connections, func(a, b control.Connection) int { return cmp.Compare(a.Net.Name, b.Net.Name) })
	}
}

// resource finds the resource of a name. In LoadFacts it is always the last one.
func (t *Tree) resource(name string) *control.Resource {
	if last := len(t.Resources) - 1; last >= 0 && t.Resources[last].Name == name {
		return &t.Resources[last]
	}
	return control.FindResource(t.Resources, name)
}

func (t *Tree) dump(client *netlink.Client, cmd genl.Command, name string, add func(*genl.Message, genl.CfgContext) error) error {
	req := genl.NewMessage(cmd, genl.NoMinor, 0)
	req.PutContext(genl.Named(name))
	return client.Dump(req, func(m *genl.Message) error {
		id, err := m.Context()
		if err != nil || !m.Code().OK() {
			return err
		}
		t.raw[rawKey{m.Command, id}] = m
		return add(m, id)
	})
}

func (t *Tree) addResource(m *genl.Message, id genl.CfgContext) error {
	r := control.Resource{Name: id.ResourceName}
	t.Resources = append(t.Resources, r)
	p := &t.Resources[len(t.Resources)-1]
	return Get(m, &p.Opts, &p.Info, &p.Stats, &p.Facts)
}

func (t *Tree) addDevice(m *genl.Message, id genl.CfgContext) error {
	r := t.resource(id.ResourceName)
	if r == nil {
		return nil
	}
	d := control.Device{Volume: id.Volume, Minor: m.Minor}
	if m.Has(genl.NestDiskConf) {
		d.Disk = &control.DiskConf{}
		if err := Get(m, d.Disk); err != nil {
			return err
		}
	}
	err := Get(m, &d.Conf, &d.Info, &d.Stats, &d.Facts)
	r.Devices = append(r.Devices, d)
	return err
}

func (t *Tree) addConnection(m *genl.Message, id genl.CfgContext) error {
	r := t.resource(id.ResourceName)
	if r == nil {
		return nil
	}
	c := control.Connection{PeerNodeID: id.PeerNodeID}
	err := Get(m, &c.Net, &c.Info, &c.Stats, &c.Facts)
	c.Net.Name = id.ConnName
	r.Connections = append(r.Connections, c)
	return err
}

func (t *Tree) connection(id genl.CfgContext) *control.Connection {
	r := t.resource(id.ResourceName)
	if r == nil {
		return nil
	}
	return r.Connection(id.PeerNodeID)
}

func (t *Tree) addPath(m *genl.Message, id genl.CfgContext) error {
	c := t.connection(id)
	if c == nil {
		return nil
	}
	var info genl.PathInfo
	err := Get(m, &info)
	p := control.PathState{MyAddr: id.MyAddr, PeerAddr: id.PeerAddr, Established: info.Established}
	c.Paths = append(c.Paths, p)
	return err
}

func (t *Tree) addPeerDevice(m *genl.Message, id genl.CfgContext) error {
	c := t.connection(id)
	if c == nil {
		return nil
	}
	p := control.PeerDevice{Volume: id.Volume, Minor: m.Minor}
	err := Get(m, &p.Conf, &p.Info, &p.Stats, &p.Facts)
	c.PeerDevices = append(c.PeerDevices, p)
	return err
}

// Get reads sets from a message; those that it lacks stay as they are.
func Get(m *genl.Message, sets ...genl.Set) error {
	var errs []error
	for _, s := range sets {
		_, err := m.Get(s)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
