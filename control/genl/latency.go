package genl

// LatencyWords is the length of a histogram. The first word counts the requests that took less than 33 µs (1<<15 ns),
// and each further bucket ends at twice the time of the one before. The last but one word counts all slower requests,
// and the last word is the sum of all latencies in ns.
const LatencyWords = 20

// LatencyBounds returns the upper bounds of the buckets in seconds, except for the last bucket, which has none.
func LatencyBounds() []float64 {
	var all []float64
	for i := range LatencyWords - 2 {
		all = append(all, float64(uint64(1)<<(15+i))/1e9)
	}
	return all
}

// DeviceLatency is how long the requests of a volume took. It is urbd's own.
type DeviceLatency struct {
	Reads   [LatencyWords]uint64 `nla:"1,reads"`
	Writes  [LatencyWords]uint64 `nla:"2,writes"`
	Flushes [LatencyWords]uint64 `nla:"3,flushes"`
}

// PeerDeviceLatency is how long a peer took to acknowledge writes. It is urbd's own.
type PeerDeviceLatency struct {
	Acks [LatencyWords]uint64 `nla:"1,acks"`
}

func (*DeviceLatency) nest() Nest     { return NestDeviceLatency }
func (*PeerDeviceLatency) nest() Nest { return NestPeerDeviceLatency }
