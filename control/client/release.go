package client

import (
	"errors"
	"time"

	"github.com/urbd/urbd/control/netlink"
)

// ErrOlderDaemon is the refusal of whatever needs a daemon of 0.4 or later. The tools meet an older daemon after a new
// package was installed over it, because that daemon does not hand over.
var ErrOlderDaemon = errors.New("the daemon is older than 0.4. Upgrade by way of 0.4: install that release on all nodes, and then this one")

// CheckRelease returns ErrOlderDaemon if the running daemon is older than 0.4. Any other error says that the daemon
// could not be asked. It works without resources too, and disturbs none.
func CheckRelease() error {
	client, err := netlink.Dial()
	if err != nil {
		return err
	}
	defer client.Close()
	defer time.AfterFunc(examinePatience, client.Interrupt).Stop()
	const noResource = "." // No resource can have this name.
	_, err = ConfirmPrimary(client, noResource)
	return err
}
