package scrubbed

import "time"

// The copies that have failed their checksums are saved under the date, such as 20260302, in the place of a scrub's ID.
// No scrub has such an ID, because that counts seconds.

// IDOfDay returns the ID under which corrupt copies are saved at that time.
func IDOfDay(t time.Time) uint64 {
	year, month, day := t.Date()
	return uint64(year*10000 + int(month)*100 + day)
}

// HasCorruptCopies reports whether the file has the corrupt copies of a day, and not what a repair has overwritten.
func (f File) HasCorruptCopies() bool { return f.Scrub >= 1970_01_01 && f.Scrub <= 9999_12_31 }
