package changes

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// This file receives the kernel's notifications about mounts, interfaces and addresses.

// listenToMounts relies on the kernel waking those who poll mountinfo after each change (proc_pid_mounts(5)).
func listenToMounts(ctx context.Context, changed func()) error {
	table, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return err
	}
	defer table.Close()
	defer context.AfterFunc(ctx, func() { table.Close() })()
	raw, err := table.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(uintptr) (isDone bool) { changed(); return false })
}

func listenToNetwork(ctx context.Context, changed func()) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	socket := os.NewFile(uintptr(fd), "rtnetlink")
	defer socket.Close()
	filter := withoutRenewals()
	err = errors.Join(unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}),
		unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR}))
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	for err == nil || errors.Is(err, unix.ENOBUFS) { // ENOBUFS says that messages were lost.
		changed()
		_, err = socket.Read(make([]byte, unix.SizeofNlMsghdr)) // The kernel drops the rest of the message.
	}
	return err
}

// withoutRenewals is a socket filter that drops the message about a new address which is deprecated and has a lifetime.
// Each service renews such an address twice a second, which would wake the promoters of all services.
func withoutRenewals() []unix.SockFilter {
	const typeAt, flagsAt = 4, unix.SizeofNlMsghdr + 2 // They are nlmsghdr.nlmsg_type and ifaddrmsg.ifa_flags.
	newAddress := binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, unix.RTM_NEWADDR))
	return []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: typeAt},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(newAddress), Jf: 4},
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flagsAt},
		{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: unix.IFA_F_DEPRECATED | unix.IFA_F_PERMANENT},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.IFA_F_DEPRECATED, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: math.MaxUint32}, // A lower length would cut the message for the other listeners of the machine too.
	}
}
