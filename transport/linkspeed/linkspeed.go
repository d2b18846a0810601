// Package linkspeed finds out how fast the network interface is by which a peer is reached.
package linkspeed

import (
	"net/netip"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Toward returns the speed in Mbit/s of the interface by which packets from local to remote leave, in
// the network namespace of the calling thread. It returns 0 if there is no route, or if the interface
// names no speed, as loopback, tunnels, most virtual machines' cards and cards without a carrier don't.
func Toward(local, remote netip.Addr) (mbit uint32) {
	routes, err := netlink.RouteGetWithOptions(remote.Unmap().AsSlice(), &netlink.RouteGetOptions{SrcAddr: local.Unmap().AsSlice()})
	if err != nil || len(routes) == 0 {
		return 0
	}
	return ofInterface(routes[0].LinkIndex)
}

// settings is the kernel's struct ethtool_cmd, with the two halves of the speed.
type settings struct {
	command   uint32
	_         [8]byte
	speedLow  uint16
	_         [14]byte
	speedHigh uint16
	_         [14]byte
}

// request is the kernel's struct ifreq, with the pointer that SIOCETHTOOL takes.
type request struct {
	name [unix.IFNAMSIZ]byte
	data *settings
	_    [16]byte
}

// ofInterface asks through a socket and not through sysfs, which may show another namespace.
func ofInterface(index int) (mbit uint32) {
	link, err := netlink.LinkByIndex(index)
	if err != nil {
		return 0
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	q := request{data: &settings{command: unix.ETHTOOL_GSET}}
	copy(q.name[:], link.Attrs().Name)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&q))); errno != 0 {
		return 0
	}
	const unknown = 1<<32 - 1
	if mbit = uint32(q.data.speedHigh)<<16 | uint32(q.data.speedLow); mbit == unknown {
		return 0
	}
	return mbit
}
