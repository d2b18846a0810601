// Package rules is the state machine of a promoter. It has no clock and does no I/O: Step takes the Facts and returns a
// Decision.
//
//	Standby --promoted--> Mounting --> Addressing --> Launching --> Running
//	   ^                      |____________|______________|____________|
//	   |                                   | a part has failed, quorum is lost, or the administrator wants it
//	   +---- Demoting <-- Unmounting <-- Halting
//
// Promoters do not negotiate. The record lets only one node become Primary, so a node that is less suitable for the
// service simply waits longer before it tries.
//
// # The address
//
// Quorum fences the disk, but a Primary that is cut off keeps answering at its floating address. These rules keep two
// nodes from having the address at once, although neither can reach the other:
//
//  1. No other node is promoted within leaseTime of a lease request that a majority has confirmed (the protocol's rule
//     ReadLease).
//  2. The Primary gives the address a lifetime that ends at most addressTTL after that request. The kernel removes
//     the address at most kernelDelay later, even if the promoter and the daemon are dead.
//  3. A new Primary waits AddressWait = addressTTL + kernelDelay - leaseTime before it takes the address.
package rules
