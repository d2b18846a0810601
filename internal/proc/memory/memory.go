// Package memory tells how much more memory this process can use. A failed allocation would not tell, because the
// kernel overcommits, and kills a process when the memory runs out.
package memory

import (
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
)

// Available returns the bytes that the machine and the control groups of this process leave it. Caches and swap count
// as free. A limit that cannot be read below root is ignored.
func Available(root fs.FS) int64 {
	left, info := int64(math.MaxInt64), read(root, "proc/meminfo")
	if strings.Contains(info, "MemAvailable:") {
		arc := read(root, "proc/spl/kstat/zfs/arcstats") // The kernel counts ZFS's cache as used.
		left = (figure(info, "MemAvailable:")+figure(info, "SwapFree:"))<<10 + max(figure(arc, "size")-figure(arc, "c_min"), 0)
	}
	for dir, limit := range groupLimits(root) {
		left = min(left, limit-figure(read(root, dir+"/memory.stat"), "anon"))
	}
	return max(left, 0)
}

// Total returns the memory of the machine in bytes, or the limit of this process's control groups if that is lower.
func Total(root fs.FS) int64 {
	total := figure(read(root, "proc/meminfo"), "MemTotal:") << 10
	for _, limit := range groupLimits(root) {
		total = min(total, limit)
	}
	return total
}

// groupLimits returns the limits of this process's control groups, by their folders.
func groupLimits(root fs.FS) map[string]int64 {
	limits := map[string]int64{}
	_, group, _ := strings.Cut(read(root, "proc/self/cgroup"), "0::")
	const groups = "sys/fs/cgroup"
	for dir := path.Join(groups, strings.TrimSpace(group)); strings.HasPrefix(dir, groups); dir = path.Dir(dir) {
		if limit, err := strconv.ParseInt(strings.TrimSpace(read(root, dir+"/memory.max")), 10, 64); err == nil {
			limits[dir] = limit
		}
	}
	return limits
}

func read(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, name)
	return string(text)
}

// figure returns the last number in the line of a name, or 0.
func figure(text, name string) (n int64) {
	for line := range strings.Lines(text) {
		if f := strings.Fields(strings.TrimSuffix(line, "kB\n")); len(f) > 1 && f[0] == name {
			n, _ = strconv.ParseInt(f[len(f)-1], 10, 64)
		}
	}
	return n
}
