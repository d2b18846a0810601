// Package peerreport defines the status report that the nodes of a cluster send each other about a volume (P_PEER_REPORT).
// It also has what a node concludes from two reports: which disks have the same data, and which node resyncs which.
//
// DRBD's generations order disks that differ in answered writes. Two disks of one generation can still differ, by the
// writes that were in flight when their Primary was lost. A Stamp identifies the data exactly enough to tell such disks
// apart. Generations and stamps together form one order, so resyncs cannot run in a circle. A node clears its bits only
// toward a disk that is known to be equal.
package peerreport
