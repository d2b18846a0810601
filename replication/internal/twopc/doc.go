// Package twopc is the two-phase commit by which a cluster agrees on a state change before any node makes it, as in
// DRBD 9 from protocol level 110 on.
//
// The initiator, which is the node that wants the change, asks its neighbours. Each of them asks the nodes that the
// asking node cannot reach. Every node checks the change and votes yes, no or retry. The initiator then tells all nodes
// to commit the change or to abort it. Only one transaction runs at a time; if two collide, the initiator with the
// lower node-id goes first.
//
// A Node is given the messages of its neighbours and the time, and lists what has to be sent and done. It uses no
// random numbers, no network and no clock of its own.
package twopc
