package netlink

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// The kernel stamps a frame with the sender's port id, uid and pid, and not with its
// capabilities. The pid is of little use: most kernels give the number that the sender has
// in its own pid namespace (scm_set_cred in netlink_sendmsg), which may be anybody's in
// ours. So rights are found by way of the port id, which names the sender's socket:
//
//  1. A Client joins proofGroup. The kernel allows that only with CAP_NET_ADMIN over the
//     network namespace, and shows the groups of each socket to everybody. That works
//     wherever the sender runs, also where the daemon cannot see its process.
//  2. For a sender that has not joined, the daemon looks for the process that has the socket open
//     and has the stamped pid, and reads the rights of that process. Root of a user namespace
//     that does not own the network cannot join, even if the daemon runs in that namespace too.
//
// A request may wait in the daemon's socket while its sender ends and another program binds
// the same port id. A Client therefore draws its port id at random, so that nobody can leave
// a request under the port id of an administrator's next command.

// proofGroup is a multicast group to which nothing is sent. Tools of other versions rely on
// its number.
const proofGroup = 31

// Peer is who sent a request, by the kernel's word.
type Peer struct {
	UID uint32
	// PID is 0 if it is unknown. In a Peer that a Server made, it may be a number of the
	// sender's pid namespace; in any other it has to be one of ours.
	PID int32

	port    uint32      // The port id of the sender's netlink socket.
	sockets *socketList // The list in which that socket can be found. It is nil if the request did not come over netlink.
	lender  *lender     // It knows the network namespace of a sender whose socket is lent.
}

// Privileged reports whether the peer may change things and read secrets: root with
// CAP_NET_ADMIN, as the kernel asks of those who administer DRBD. A container's root
// on the host's network does not have it.
func (p Peer) Privileged() bool { return p.UID == 0 && p.mayAdminister() == nil }

// errUnseen is the refusal of a sender whose process was not found.
var errUnseen = errors.New("the sender has not shown that it has this capability, and its process has ended or lives in a pid namespace that the daemon cannot see")

// mayAdminister returns nil if a peer with uid 0 may administer the daemon, and otherwise the reason why not.
func (p Peer) mayAdminister() error {
	var sender *process
	if p.sockets == nil {
		sender = openProcess(int(p.PID))
	} else if sock, ok := p.sockets.find(p.port); ok {
		if sock.groups&(1<<(proofGroup-1)) != 0 {
			return nil
		}
		sender = findSender(int(p.PID), sock.inode)
	}
	if sender == nil {
		return errUnseen
	}
	defer sender.close()
	return sender.hasNetAdmin()
}

// hasNetAdmin says why the process lacks CAP_NET_ADMIN in our user namespace, or nil.
func (p *process) hasNetAdmin() error {
	// The capabilities are read before the user namespace. In the other order, a process could pass both checks by
	// entering a user namespace of its own in between, which gives it all capabilities.
	caps, err := p.status("CapEff")
	if err != nil {
		return fmt.Errorf("the rights of process %d cannot be seen: %w", p.pid, err)
	}
	if effective, err := strconv.ParseUint(caps, 16, 64); err != nil || effective&(1<<unix.CAP_NET_ADMIN) == 0 {
		return fmt.Errorf("process %d is root without it", p.pid)
	}
	ours, err := os.Readlink("/proc/self/ns/user")
	if err != nil {
		return err
	}
	switch theirs, err := p.dir.Readlink("ns/user"); {
	case err != nil:
		return fmt.Errorf("the rights of process %d cannot be seen: %w", p.pid, err)
	case theirs != ours:
		return fmt.Errorf("process %d is root of another user namespace", p.pid)
	}
	return nil
}
