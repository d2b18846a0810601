// Package genl is DRBD's generic-netlink family: commands, attributes, option tables, state names and return codes, and
// the codec between Go structs and the bytes of a message. It opens no socket.
//
//	genlmsghdr | drbd_genlmsghdr | nest  nest  nest ...
//	command      minor, flags      |
//	                               +-- field field field ...   one Set, one Go struct
//
// The nla tags of the sets are the one table from which messages are encoded and decoded: number, C name and rules of
// each field stand beside the Go field (conf.go, parms.go, info.go, facts.go). The kernel module's numbers are kept
// exactly, so a tool built from the public headers understands the frames. The sets that also have json tags are stored
// in the daemon's journal, or sent between the agents of urbdadm, so those keys must not change.
//
// The daemon cannot register a family with the kernel; control/netlink carries these frames over NETLINK_USERSOCK
// instead. family.go has the port and the other constants for that.
package genl
