// Package procfs reads the facts in /proc that several packages need.
package procfs

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// A Process is a part of /proc/PID/stat.
type Process struct {
	Name          string // At most 15 bytes, as in /proc/PID/comm.
	Parent, Group int
	Started       time.Duration // Since the boot.
}

// ProcessOf returns false for a process that has ended, or that is hidden from us.
func ProcessOf(pid int) (p Process, ok bool) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // An empty text is no process.
	return parseStat(string(stat))
}

func parseStat(stat string) (p Process, ok bool) {
	const parent, group, started = 4, 5, 22 // The numbers of the fields in proc_pid_stat(5).
	const tick = time.Second / 100          // USER_HZ

	begin, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')') // A name may have blanks and parentheses.
	fromThird := strings.Fields(stat[end+1:])
	if begin < 0 || end < begin || len(fromThird) <= started-3 {
		return p, false
	}
	field := func(number int) int64 {
		n, _ := strconv.ParseInt(fromThird[number-3], 10, 64) // The kernel has written a number.
		return n
	}
	return Process{stat[begin+1 : end], int(field(parent)), int(field(group)), time.Duration(field(started)) * tick}, true
}

// BytesMoved returns how many bytes a process has read and written, also through pipes and sockets. It returns false if the
// process has ended, or if the kernel does not count.
func BytesMoved(pid int) (bytes int64, ok bool) {
	var read, written int64
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)) // An empty text has no counts.
	_, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	return read + written, err == nil
}

// BootID returns the kernel's identity of this boot, or "" if it cannot be read.
func BootID() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}
