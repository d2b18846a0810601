package apply

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/forecast"
)

// This file has apply keep quorum-minimum-redundancy as init sets it: with three disks or more, and not with fewer.

// withRedundancy edits the file of the stage that brings the third disk, or takes it away. origin is what the file had
// before the first stage, and hosts are those of this stage.
func (c *change) withRedundancy(file confedit.File, origin *protocol.Definition, hosts []confedit.Host) (confedit.File, error) {
	isMany := func(hosts []confedit.Host) bool {
		return len(slices.DeleteFunc(slices.Clone(hosts), func(h confedit.Host) bool { return h.Disk == "" })) >= 3
	}
	var before []confedit.Host
	for _, h := range origin.Hosts {
		before = append(before, h.Host)
	}
	switch wantsMany := c.spec.Disks() >= 3; {
	case isMany(before) == wantsMany || isMany(hosts) != wantsMany:
	case wantsMany && !strings.Contains(origin.Options, "quorum-minimum-redundancy") && (origin.Quorum == forecast.Majority || c.addsQuorum):
		c.redundancyNote = "The resource gets 'quorum-minimum-redundancy majority', as init sets it for three disks."
		return file.WithOptions(nil, []string{provision.RedundancyLine})
	case !wantsMany && strings.Contains(file.Text, provision.RedundancyLine) && strings.Contains(file.Text, provision.WrittenByInit):
		c.redundancyNote = "The resource loses 'quorum-minimum-redundancy majority', because the failure of one of two disks would stop I/O."
		return file.WithOptions([]string{provision.RedundancyLine}, nil)
	}
	return file, nil
}
