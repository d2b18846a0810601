package client

import (
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// namesTimeout is how long Names waits. It is short, because the answer only adds a remark to another command.
const namesTimeout = 2 * time.Second

// Names connects to the daemon, and returns the names of its resources.
func Names() (names []string, err error) {
	client, err := netlink.Dial()
	if err != nil {
		return nil, err
	}
	defer client.Close()
	defer time.AfterFunc(namesTimeout, client.Interrupt).Stop()
	t := &Tree{raw: map[rawKey]*genl.Message{}}
	err = t.dump(client, genl.CmdGetResources, "", func(_ *genl.Message, id genl.CfgContext) error {
		names = append(names, id.ResourceName)
		return nil
	})
	return names, err
}
