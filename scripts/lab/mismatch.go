package lab

import (
	"regexp"
	"strconv"
	"strings"
)

// Mismatch is a line in which a daemon says that some block of a range has failed its checksum.
type Mismatch struct {
	Offset, Bytes int64
	Line          string
}

// The engine logs a mismatching block at most once a second. The core logs each read that has met a mismatch at a new
// offset.
var (
	mismatchOfBlock = regexp.MustCompile(`does not fit its checksum, and is not served.*offset=(\d+)|"offset":(\d+).*does not fit its checksum, and is not served`)
	mismatchOfRead  = regexp.MustCompile(`a block of the (\d+) bytes at offset (\d+) does not fit its checksum`)
)

// Mismatches finds those lines in the log of a daemon.
func Mismatches(log string) (all []Mismatch) {
	number := func(digits string) int64 { n, _ := strconv.ParseInt(digits, 10, 64); return n }
	for line := range strings.Lines(log) {
		if !strings.Contains(line, "does not fit its checksum") {
			continue
		}
		if m := mismatchOfBlock.FindStringSubmatch(line); m != nil {
			all = append(all, Mismatch{number(m[1] + m[2]), 4096, line})
		} else if m := mismatchOfRead.FindStringSubmatch(line); m != nil {
			all = append(all, Mismatch{number(m[2]), number(m[1]), line})
		}
	}
	return all
}
