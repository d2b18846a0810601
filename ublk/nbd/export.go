package nbd

import "slices"

// Export is a volume as clients see it. Sizes are in bytes.
type Export struct {
	Size       uint64
	Block      uint32 // logical block: what requests are multiples of
	Preferred  uint32 // smallest request that costs no more than its data
	MaxIO      uint32 // largest read or write that is not split
	MaxDiscard uint64 // 0: it can't discard
	MaxZeroes  uint64 // 0: zeroes have to be written, in pieces of MaxIO
	ReadOnly   bool

	Names []string // by which clients may ask for it, beside the empty one
}

// largest is the largest read or write that is accepted: clients that know no
// limit, as the kernel's, send up to 32 MiB.
const largest = 32 << 20

// readOnlyName is how a client says that it only reads, for which the protocol has no flag.
const readOnlyName = "read-only"

// find returns e if a client may ask for it by name, and else nil.
func (e *Export) find(name string) *Export {
	if name == "" || name == readOnlyName || slices.Contains(e.Names, name) {
		return e
	}
	return nil
}

func (e *Export) listed() []string { return append([]string{""}, e.Names...) }

// flags are the export's transmission flags for a client.
func (e *Export) flags(name string, structured bool) uint16 {
	f := uint16(expHasFlags | expFlush | expFUA | expZeroes | expMultiConn | expFastZero)
	if e.MaxDiscard > 0 {
		f |= expTrim
	}
	if e.ReadOnly || name == readOnlyName {
		f |= expReadOnly
	}
	if structured {
		f |= expDF
	}
	return f
}
