package wire

// FFCounters is urbd's own: the sender stores what it has seen of its peers' votes and disks. A P_VOTE and a P_TALLY
// are longer then.
const FFCounters = 1 << 18

// These are the bytes that FFCounters adds at the end of a P_VOTE and of a P_TALLY.
const (
	voteCountersLen = 40
	tallyFlagsLen   = 4
)
