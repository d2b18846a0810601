package adm

import (
	"context"
	"strconv"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
)

// This file makes checksums the default under the name urbdadm. Under DRBD's name a volume gets the size that DRBD would
// give it, because a caller such as LINSTOR has computed that size.

// nameForMeta returns the environment that has urbdmeta act as drbdmeta, where that name is not installed.
func (a *app) nameForMeta(c *call) []string {
	if c.tool == toolMeta && a.underDRBDName() {
		return []string{"URBD_FOR_DRBDADM=1"}
	}
	return nil
}

// offerChecksums runs before a call that may find new room on a disk, so that the checksums get that room before the
// volume does. The daemon also zeroes new room from then on.
func (a *app) offerChecksums(ctx context.Context, c *call) {
	if a.underDRBDName() || c.tool != toolSetup || c.name != "attach" && c.name != "resize" {
		return
	}
	if minor, err := strconv.ParseUint(c.args[1], 10, 32); err == nil {
		prepareChecksums(ctx, uint32(minor), genl.ChecksumsOffer)
	}
}

// prepareChecksums reaches the daemon. Tests have their own.
var prepareChecksums = client.PrepareChecksums
