package client

import (
	"context"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// PrepareChecksums sends a change for a minor, before an attach or a resize. It reports no failure: that command
// works without the change, and itself tells of a daemon or a volume that is missing.
func PrepareChecksums(ctx context.Context, minor uint32, change genl.ChecksumsChange) {
	daemon, err := netlink.Dial()
	if err != nil {
		return
	}
	defer daemon.Close()
	defer context.AfterFunc(ctx, daemon.Interrupt)()
	m := genl.NewMessage(genl.CmdChecksums, minor, 0)
	m.Put(&genl.ChecksumsParms{Change: change})
	_, _ = daemon.Do(m)
}
