package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// threads are those of engines, by their folders in /proc.
type threads []string

// findNext adds a further thread of a daemon that waits for a ring, and reports whether there was one.
func (t *threads) findNext(pid int) bool {
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, folder := range tasks {
		call, _ := os.ReadFile(folder + "/syscall") // The thread may have ended.
		name, _ := os.ReadFile(folder + "/comm")
		waits := strings.HasPrefix(string(call), strconv.Itoa(unix.SYS_IO_URING_ENTER)+" ")
		if waits && !strings.HasPrefix(string(name), "iou-") && !slices.Contains(*t, folder) {
			*t = append(*t, folder)
			return true
		}
	}
	return false
}

// times returns the µs of CPU time that each has had.
func (t threads) times() []float64 {
	all := make([]float64, len(t))
	for i, folder := range t {
		text, err := os.ReadFile(folder + "/schedstat")
		if err == nil {
			_, err = fmt.Sscan(string(text), &all[i])
		}
		if err != nil {
			panic(fmt.Sprint("the thread of an engine has ended: ", err))
		}
		all[i] /= 1000
	}
	return all
}
