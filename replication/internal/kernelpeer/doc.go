// Package kernelpeer lets a node of kernel DRBD 9 take part in a cluster of urbd nodes.
//
//	P_STATE, P_UUIDS110, P_PEER_DAGTAG ──► Mirror ──► peerreport.Report, as an urbd node would send it
//	the cluster's decisions            ──► flags and state words that make the kernel act on them
//
// A kernel has no stamps and sends no status reports. It compares generations only at certain moments, and relies on
// its peer to reach the same result without being told. We therefore compare at the same moments, and keep the result
// as the direction of the next resync. That resync begins when our side is ready for it.
//
// Without stamps, we cannot always prove that a kernel's UpToDate disk equals ours. We then suspect that kernel, and
// ask for a resync of the marked blocks (suspicion.go).
//
// The package only decides. The core runs the comparisons and sends the packets.
package kernelpeer
