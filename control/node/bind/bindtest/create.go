// Package bindtest prepares backing devices for the tests that attach them.
package bindtest

import (
	"errors"

	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// Create writes fresh meta data, as create-md does, on a device that nobody
// has open.
func Create(p bind.Location, v md.Version, shape md.Shape) error {
	path := p.Meta
	if path == "" {
		path = p.Data
	}
	f, err := disk.Open(path, false)
	if err != nil {
		return err
	}
	shape.Placement, shape.Capacity = p.Placement, uint64(f.Size())
	sb, err := md.New(v, shape)
	if err == nil {
		_, err = mdfile.Create(mdfile.Location{Device: f, Placement: p.Placement, Capacity: shape.Capacity}, sb)
	}
	return errors.Join(err, f.Close())
}
