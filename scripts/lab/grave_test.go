package lab

import "testing"

// What tests say of data and panics is never put down to chance; what they say of time is.
func TestGrave(t *testing.T) {
	for text, want := range map[string]bool{
		"lab_test.go:7: /dev/loop0 and /dev/loop1 differ at byte 4096 (sector 8)":          true,
		"bob: cmp -n 25165824 /tmp/written /dev/ublkb1: exit status 1\n":                   true,
		"alice: sh -c umount /mnt0; e2fsck -fn /dev/ublkb0: exit status 4":                 true,
		"alice: fio --name=lab --filename=/dev/ublkb0: exit status 1":                      true,
		"alice: fio ended with status 1\nfio: pid=212, err=84/file:io_u.c:1, func=io_u":    true,
		"crc32c: verify failed at file /dev/ublkb0 offset 8192":                            true,
		"f7 was fsynced in generation 12; what is there says 9 and is not whole":           true,
		"dd: error writing '/mnt/file': Input/output error":                                true,
		"ready\npanic: volume 0: disk UpToDate -> Attaching\n":                             true,
		`{"level":"error","error":"index out of range","message":"engine died: starting"}`: true,
		"    fio: verification read phase will never start because write phase uses all":   false,
		"UpToDate on both: not within 30s: peer-disk:Inconsistent":                         false,
		"alice: fio did not end within 2m0s: D state":                                      false,
		"bob: 10 times into the kernel in 8 ping intervals":                                false,
		"/dev/ublkb1 was replaced: inode 7, now 9":                                         false,
		"pauses of 4 deaths: p99 2.1s, max 2.1s; want at most 2s and 5s":                   false,
	} {
		if got := Grave(text); (got != "") != want {
			t.Errorf("Grave(%q) = %q", text, got)
		}
	}
}

// A death that a test provokes is no reason against a second run, but any other death still is.
func TestGrave_Provoked(t *testing.T) {
	provoked := Provoked("=== RUN   TestPanic\n    panic_test.go:24: " + provokedMark + "a request that kills\n")
	const wanted, other = `ERR engine died: starting another error="a request that kills"`, `ERR engine died: starting another error="nil map"`
	if got := Grave(wanted+"\n", provoked...); got != "" {
		t.Errorf("the provoked death is grave: %q", got)
	}
	if got := Grave(wanted+"\n"+other+"\n", provoked...); got != other {
		t.Errorf("Grave = %q, want the other death", got)
	}
}
