package ublk

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// userProcesses lists the processes but the children of kthreadd, which are most of a machine's.
// A program that the kernel started may be among those: Holders looks at all.
func userProcesses() (pids []int, err error) {
	entries, err := os.ReadDir("/proc")
	var threads []string
	if name, _ := os.ReadFile("/proc/2/comm"); string(name) == "kthreadd\n" {
		children, _ := os.ReadFile("/proc/2/task/2/children")
		threads = strings.Fields(string(children))
	}
	slices.Sort(threads)
	for _, e := range entries {
		_, kernels := slices.BinarySearch(threads, e.Name())
		if pid, err := strconv.Atoi(e.Name()); err == nil && !kernels {
			pids = append(pids, pid)
		}
	}
	return pids, err
}
