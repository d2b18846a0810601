// Package timing has the interface through which control asks a backend for the latencies of its requests.
package timing

import "github.com/urbd/urbd/control/genl"

// Source is a backend that measures latencies.
type Source interface {
	// Latencies returns the latency histograms of all volumes.
	Latencies() []Volume
}

// Volume has the latency histograms of one volume.
type Volume struct {
	Resource      string
	Volume, Minor uint32
	Requests      genl.DeviceLatency
	Peers         []Peer
}

// Peer has the histogram of the times that a peer took to acknowledge the writes to a volume.
type Peer struct {
	NodeID uint32
	Name   string
	Times  genl.PeerDeviceLatency
}
