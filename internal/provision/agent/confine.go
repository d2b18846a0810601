package agent

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// A Confinement restricts the caller of an agent to one resource, which has the same disk path on every node.
type Confinement struct{ Resource, Disk string }

// check refuses a request that goes beyond the confinement. c may be nil.
func (c *Confinement) check(q *protocol.Request) error {
	if c == nil {
		return nil
	}
	fits := q.Restore == nil && c.allows(q.Resource, protocol.Volume{Disk: q.Disk, MetaDisk: q.MetaDisk}) && c.allowsText([]byte(q.Config))
	if change := q.Change; change != nil {
		fits = fits && c.allows(change.Resource, change.Volume) && c.allowsText(change.Text)
	}
	if !fits {
		return fmt.Errorf("this agent serves only the resource %s with the disk %s, without handlers and other files. Leave all else out", c.Resource, c.Disk)
	}
	return nil
}

func (c *Confinement) allows(resource string, v protocol.Volume) bool {
	return (resource == "" || resource == c.Resource) && (v.Disk == "" || v.Disk == c.Disk) && v.MetaDisk == ""
}

func (c *Confinement) allowsText(text []byte) bool {
	if len(text) == 0 {
		return true
	}
	tree, err := config.Load(onlyFile(text), onlyFileName, nil, nil)
	if err != nil || tree.Global != nil || tree.Common != nil || len(tree.Resources) != 1 {
		return false
	}
	conf, err := tree.Resolve()
	if err != nil {
		return false
	}
	r := conf.Find(c.Resource)
	if r == nil || len(r.Handlers) > 0 {
		return false
	}
	return !slices.ContainsFunc(r.Hosts, func(h *config.Host) bool {
		return slices.ContainsFunc(volumesOf(h), func(v protocol.Volume) bool { return !c.allows("", v) })
	})
}

// onlyFile is a file system with one file, in which every include statement fails.
type onlyFile []byte

const onlyFileName = "/resource"

func (f onlyFile) ReadFile(name string) ([]byte, error) {
	if name != onlyFileName {
		return nil, os.ErrNotExist
	}
	return f, nil
}

func (onlyFile) Glob(string) ([]string, error) { return nil, errors.ErrUnsupported }
