package nbddevice

import (
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Numbers of include/uapi/linux/nbd-netlink.h.
const (
	cmdConnect     = 1
	cmdReconfigure = 3

	attrIndex           = 1
	attrSize            = 2
	attrBlockSize       = 3
	attrServerFlags     = 5
	attrSockets         = 7
	attrDeadConnTimeout = 8
	attrBackend         = 10

	sockItem = 1
	sockFD   = 1
)

// driver is the kernel's NBD client for one device. Tests have a fake.
type driver interface {
	// connect creates the device. While the device has no connection, its requests wait for the timeout.
	connect(fd int, e export, timeout time.Duration) error
	// offer gives the device a new connection, which the kernel takes only if it knows that the old one is lost.
	offer(fd int) error
	// wanted reports whether the device is still the one that connect has created, and nobody has disconnected it.
	wanted() bool
}

// kernel is the driver of this machine.
type kernel struct {
	family  uint16
	index   uint32
	backend string // The kernel refuses commands without this name, because the index may belong to another device by now.
}

func openKernel(index uint32) (*kernel, error) {
	f, err := netlink.GenlFamilyGet("nbd")
	if err != nil {
		return nil, fmt.Errorf("the kernel's NBD driver: %w: run modprobe nbd, and this in the machine's own network namespace", err)
	}
	return &kernel{family: f.ID, index: index, backend: "urbd-" + rand.Text()}, nil
}

func (k *kernel) command(cmd uint8, attrs ...*nl.RtAttr) error {
	req := nl.NewNetlinkRequest(int(k.family), unix.NLM_F_ACK)
	req.AddData(&nl.Genlmsg{Command: cmd, Version: 1})
	req.AddData(nl.NewRtAttr(attrIndex, nl.Uint32Attr(k.index)))
	req.AddData(nl.NewRtAttr(attrBackend, nl.ZeroTerminated(k.backend)))
	for _, a := range attrs {
		req.AddData(a)
	}
	_, err := req.Execute(unix.NETLINK_GENERIC, 0)
	return err
}

func sockets(fd int) *nl.RtAttr {
	list := nl.NewRtAttr(attrSockets|unix.NLA_F_NESTED, nil)
	list.AddRtAttr(sockItem|unix.NLA_F_NESTED, nil).AddRtAttr(sockFD, nl.Uint32Attr(uint32(fd)))
	return list
}

// connect sets no timeout for requests: they wait for as long as I/O is suspended.
func (k *kernel) connect(fd int, e export, timeout time.Duration) error {
	number := func(attr int, n uint64) *nl.RtAttr { return nl.NewRtAttr(attr, nl.Uint64Attr(n)) }
	err := k.command(cmdConnect, number(attrSize, e.size), number(attrBlockSize, uint64(e.block)),
		number(attrServerFlags, uint64(e.flags)), number(attrDeadConnTimeout, uint64(timeout/time.Second)), sockets(fd))
	switch {
	case errors.Is(err, unix.EBUSY):
		return fmt.Errorf("%w: take another device, or free this one with nbd-client -d", err)
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("%w: run this as root", err)
	}
	return err
}

func (k *kernel) offer(fd int) error { return k.command(cmdReconfigure, sockets(fd)) }

// wanted sends a reconfiguration that changes nothing. A device that was disconnected refuses it.
func (k *kernel) wanted() bool { return !errors.Is(k.command(cmdReconfigure), unix.EINVAL) }
