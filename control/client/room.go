package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// ErrBusy says that the daemon is in a state that is about to pass.
var ErrBusy = errors.New("the daemon is busy with another change. Repeat the command")

// PrepareRoom has a disk that has grown begin to zero its new room, or with keepData offer that room as it is. The volume
// keeps its size.
func PrepareRoom(minor uint32, keepData bool) error {
	daemon, err := netlink.Dial()
	if err != nil {
		return err
	}
	defer daemon.Close()
	m := genl.NewMessage(genl.CmdResize, minor, 0)
	m.Put(&genl.ResizeParms{KeepData: keepData, OnlyRoom: true})
	reply, err := daemon.Do(m)
	switch {
	case err != nil || reply.Code().OK():
		return err
	case reply.Code() == genl.SSInTransientState:
		return ErrBusy
	}
	var said genl.CfgReply
	if err := Get(reply, &said); err != nil {
		return err
	}
	if len(said.InfoText) == 0 {
		said.InfoText = []string{reply.Code().Text()}
	}
	return fmt.Errorf("the disk cannot get its new room ready: %s", strings.Join(said.InfoText, " "))
}
