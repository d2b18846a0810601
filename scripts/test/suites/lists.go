package main

import "strings"

const (
	xfstests = "xfstests"
	blktests = "blktests"
)

// lists are the tests that run by default, by file system. blktests needs none, and has the empty name. The tests are
// short, and lean on the block device: direct and asynchronous I/O, flushes, discards, shutdowns and read-only devices. The
// numbers are those of xfstests 51346b3c and blktests bf3b597. It is a failure if a suite declines to run one of them.
var lists = map[string][]string{
	"xfs":   inGroup("generic", "013 034 050 052 085 112 207 210 212 240 260 263 288 392 417 451 468 530 536 537 538 623 646 737 761"),
	"ext4":  inGroup("generic", "013 034 039 052 056 075 085 114 135 207 210 212 214 240 263 288 392 427 451 468 505 508 536 537 538 623 646 737"),
	"btrfs": inGroup("generic", "013 034 039 056 075 085 112 114 135 207 210 212 214 263 427 451 538 761"),
	"":      inGroup("block", "003 004 005 007 008 012 042"),
}

func inGroup(group, numbers string) (tests []string) {
	for number := range strings.FieldsSeq(numbers) {
		tests = append(tests, group+"/"+number)
	}
	return tests
}
