// Package netlink carries genl messages between the daemon and its tools over
// NETLINK_USERSOCK.
//
//	tool: Client                                     daemon: Server
//	  any port id  --- request, unicast -----------> genl.Port --> Handler
//	               <-- reply | error | dump, DONE --
//	  genl.Group   <-- events, multicast, numbered --
//	  genl.HintGroup <-- hints for promoters -------
//
// A process cannot register a generic-netlink family, but it can bind a port id
// of the USERSOCK protocol, one per network namespace. What a family would give
// is made here: acks with extended text, dumps, a multicast group. Headers and
// attributes are coded by vishvananda/netlink/nl, whose sockets only reach the kernel.
//
// Anybody may bind a port id and send to any other, so neither side trusts an
// address. The kernel stamps each frame with the sender's uid; a Client
// believes uid 0 alone, a Server lets nobody change things but uid 0 with
// CAP_NET_ADMIN. privilege.go says how the Server finds that out.
//
// Tools in other network namespaces borrow a socket from the daemon (lend.go).
package netlink
