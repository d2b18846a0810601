package netlink

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// A request that comes over a Unix socket shows its sender's rights in the same way as one over
// netlink: by a socket that has joined proofGroup. The sender passes that socket along.

// Proof returns a file which shows that the caller has CAP_NET_ADMIN. It fails for a caller who
// has not.
func Proof() (*os.File, error) {
	sock, err := openSocket(0)
	if err != nil {
		return nil, err
	}
	if err := sock.join(proofGroup); err != nil {
		return nil, errors.Join(err, sock.close())
	}
	return sock.file, nil
}

// CheckProof returns nil if the file was made by Proof in a process that has CAP_NET_ADMIN in our
// user namespace.
func CheckProof(f *os.File) error {
	sock, err := adopt(f)
	if err != nil {
		return err
	}
	return sock.control(func(fd int) error {
		name, _ := unix.Getsockname(fd)
		protocol, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL)
		addr, ok := name.(*unix.SockaddrNetlink)
		if !ok || protocol != unix.NETLINK_USERSOCK || addr.Groups&(1<<(proofGroup-1)) == 0 {
			return errors.New("the sender has not shown that it has this capability")
		}
		return ownedByOurUsers(fd)
	})
}

// ownedByOurUsers checks that the network namespace of a socket belongs to our user namespace.
// Anybody can make a user namespace, and has all capabilities over the networks in it.
func ownedByOurUsers(socket int) error {
	network, err := unix.IoctlRetInt(socket, unix.SIOCGSKNS)
	if err != nil {
		return fmt.Errorf("the sender's network namespace cannot be seen: %w", err)
	}
	defer unix.Close(network)
	users, err := unix.IoctlRetInt(network, unix.NS_GET_USERNS)
	if err != nil {
		return fmt.Errorf("the sender's user namespace cannot be seen: %w", err)
	}
	defer unix.Close(users)
	var ours, theirs unix.Stat_t
	if err := errors.Join(unix.Stat("/proc/self/ns/user", &ours), unix.Fstat(users, &theirs)); err != nil {
		return err
	}
	if ours.Dev != theirs.Dev || ours.Ino != theirs.Ino {
		return errors.New("the sender is root of another user namespace")
	}
	return nil
}

// UnixPeer returns who is at the other end of a Unix socket, for a sender that brings no Proof.
// The error says why that process may not administer the daemon.
func UnixPeer(socket int) (Peer, error) {
	cred, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return Peer{UID: nobody}, err
	}
	who := Peer{UID: cred.Uid, PID: cred.Pid} // This pid is a number of our pid namespace.
	if who.UID != 0 {
		return who, fmt.Errorf("uid %d is not root", who.UID)
	}
	if err := who.mayAdminister(); err != nil {
		return who, err
	}
	// The rights were the sender's if it still lives: otherwise its pid may be another's by now.
	pidfd, err := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_PEERPIDFD)
	if err == unix.ENOPROTOOPT {
		return who, nil // Kernels before 6.5 cannot tell.
	}
	if err != nil {
		return who, errUnseen
	}
	defer unix.Close(pidfd)
	if ended, _ := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 0); ended > 0 {
		return who, errUnseen
	}
	return who, nil
}
