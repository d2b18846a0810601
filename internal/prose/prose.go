// Package prose writes values as the messages of all tools have them.
package prose

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// Size writes a number of bytes in the largest unit from KiB on that leaves a number of at least 1, with one decimal.
func Size(bytes uint64) string {
	size, units := float64(bytes)/(1<<10), []string{"KiB", "MiB", "GiB", "TiB", "PiB"}
	for ; size >= 1024 && len(units) > 1; units = units[1:] {
		size /= 1024
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + units[0]
}

// Sectors is Size for a number of 512-byte sectors.
func Sectors(sectors uint64) string { return Size(sectors * 512) }

// Bytes is Size for a number that may be below 1 KiB, and is then written as it is.
func Bytes(bytes uint64) string {
	if bytes < 1024 {
		return fmt.Sprintf("%d bytes", bytes)
	}
	return Size(bytes)
}

// List joins names as a sentence does: "a, b and c".
func List(names []string, conjunction string) string {
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " " + conjunction + " " + names[last]
}

// Date writes seconds since 1970 in the local time zone.
func Date[Seconds int64 | uint64](seconds Seconds) string {
	return time.Unix(int64(seconds), 0).Format(time.DateTime)
}

// DateWithZone is Date with the name of the zone, for a time that is compared with another node's.
func DateWithZone[Seconds int64 | uint64](seconds Seconds) string {
	return time.Unix(int64(seconds), 0).Format(time.DateTime + " MST")
}

// Share writes a part of a whole in percent. It rounds down, so that only the whole is "100 %".
func Share(part, whole uint64) string {
	if part >= whole {
		return "100 %"
	}
	return fmt.Sprintf("%.1f %%", min(math.Floor(1000*float64(part)/float64(whole)), 999)/10)
}

// Node returns the name of a node. Only a node whose name is not known is called by its node-id.
func Node[ID uint8 | uint32](name string, id ID) string {
	if name == "" {
		return fmt.Sprint("node-id ", id)
	}
	return name
}
