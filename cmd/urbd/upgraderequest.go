package main

import (
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file carries the request of "urbd upgrade" to the daemon, together with a proof of the sender's rights.

// requestTimeout is how long the daemon waits for the request of a process that has connected.
const requestTimeout = 30 * time.Second

// sendUpgradeRequest sends a request with the proof that this process has CAP_NET_ADMIN. Without that capability it
// sends the request alone, and the daemon says why it refuses.
func sendUpgradeRequest(c *net.UnixConn, o upgradeRequest) error {
	text, err := jsonform.Marshal(o)
	if err != nil {
		return err
	}
	var rights []byte
	if proof, err := netlink.Proof(); err == nil {
		defer proof.Close()
		rights = unix.UnixRights(int(proof.Fd()))
	}
	_, _, err = c.WriteMsgUnix(append(text, '\n'), rights, nil)
	return err
}

// receiveUpgradeRequest reads a request, and refuses it unless the sender is root with CAP_NET_ADMIN.
func receiveUpgradeRequest(c *net.UnixConn) (o upgradeRequest, err error) {
	if err := c.SetReadDeadline(time.Now().Add(requestTimeout)); err != nil {
		return o, err
	}
	text, rights := make([]byte, 32<<10), make([]byte, unix.CmsgSpace(4))
	n, rn, _, _, err := c.ReadMsgUnix(text, rights) // A request is written in one piece.
	if err != nil {
		return o, err
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return o, err
	}
	var who netlink.Peer
	var refused error
	if err := raw.Control(func(fd uintptr) { who, refused = netlink.UnixPeer(int(fd)) }); err != nil {
		return o, err
	}
	if proof := handedFile(rights[:rn]); proof != nil { // Without a proof, the capabilities of the sender's process count.
		defer proof.Close()
		if who.UID == 0 {
			refused = netlink.CheckProof(proof)
		}
	}
	if refused != nil {
		return o, fmt.Errorf("an upgrade needs root with CAP_NET_ADMIN: %w", refused)
	}
	if jsonform.Unmarshal(text[:n], &o) != nil {
		return o, errors.New("that is no order of urbd upgrade")
	}
	return o, nil
}
