// Package prose writes values as the messages of all tools have them.
package prose

import (
	"fmt"
	"strings"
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
