package control

import (
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// This file answers the dumps that include facts. Facts are urbd's additions to DRBD's messages: they explain why an
// object is in its state, and commands such as "urbdadm health" read them. CmdConfirmPrimary returns facts too, and
// also has a Primary ask its voters whether they still follow it.

// examiner is a Backend that can explain its states.
//
// Facts are gathered only when somebody asks: each engine then looks at its requests, votes and sizes (Core.Facts). The
// path of a write pays one store for that, the time at which the disk got the operation, and compares that time when
// the disk or a peer answers.
type examiner interface {
	// Examine is Snapshot with the Facts filled in: of one resource, or of all if name is empty.
	Examine(name string) []Resource
}

// folderExaminer is a Backend that can check the folder of its votes while it has no resource.
type folderExaminer interface {
	ExamineVoteFolder() genl.ResourceFacts
}

// facts answers CmdGetFacts with the messages of all five dumps of objects, each with its facts.
// They come from one snapshot, so they agree with each other and each engine is asked once.
func (c *Control) facts(d *dumper, name string) error {
	var tree []Resource
	if backend, ok := c.backend.(examiner); ok {
		tree = backend.Examine(name)
	} else if name == "" {
		tree = c.backend.Snapshot()
	} else if r := c.finder.Find(name); r != nil {
		tree = []Resource{*r}
	}
	Sort(tree)
	d.withFacts = true
	if name == "" && len(tree) == 0 {
		var facts genl.ResourceFacts
		if backend, ok := c.backend.(folderExaminer); ok {
			facts = backend.ExamineVoteFolder()
		}
		return d.sendWith(d.message(genl.NoMinor, genl.Named("")), facts.WithLevel())
	}
	return d.allObjects(tree)
}

// confirmer is a Backend whose Primary can ask its voters whether they still follow it.
type confirmer interface {
	// ConfirmPrimary asks the voters if that is due, without waiting for their answer. It returns the resource with its
	// Facts, or nothing.
	ConfirmPrimary(name string) []Resource
}

// confirmPrimary answers CmdConfirmPrimary. A lease binds the voters for a second, so only root may ask for one.
func (c *Control) confirmPrimary(d *dumper, name string) error {
	backend, ok := c.backend.(confirmer)
	switch {
	case !ok:
		return &netlink.Error{Errno: unix.EOPNOTSUPP, Text: "nobody confirms a Primary"}
	case d.public:
		return &netlink.Error{Errno: unix.EPERM, Text: "only root may have a Primary confirmed"}
	}
	d.withFacts = true
	return d.allObjects(backend.ConfirmPrimary(name))
}

// allObjects sends the messages of all five dumps of objects.
func (d *dumper) allObjects(tree []Resource) error {
	for i := range tree {
		for _, d.cmd = range []genl.Command{genl.CmdGetResources, genl.CmdGetDevices, genl.CmdGetConnections, genl.CmdGetPaths, genl.CmdGetPeerDevices} {
			if err := d.resource(&tree[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendWith sends the message of an object, with the object's facts if they were asked for.
func (d *dumper) sendWith(m *genl.Message, facts genl.Set) error {
	if d.withFacts {
		m.Put(facts)
	}
	return d.send(m)
}
