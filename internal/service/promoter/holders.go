package promoter

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// holdersOf returns the processes of our mount namespace that keep the file system on a folder busy. It goes by the
// names that /proc shows, because a look at the files themselves could hang.
func holdersOf(dir string) (pids []int) {
	ours, _ := os.Readlink("/proc/self/ns/mnt")
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, proc := range all {
		pid, _ := strconv.Atoi(filepath.Base(proc))
		if namespace, _ := os.Readlink(proc + "/ns/mnt"); namespace != ours || pid <= 1 || pid == os.Getpid() {
			continue
		}
		links, _ := filepath.Glob(proc + "/fd/*")
		isBelow := func(link string) bool {
			to, _ := os.Readlink(link)
			return to == dir || strings.HasPrefix(to, dir+"/")
		}
		if slices.ContainsFunc(append(links, proc+"/cwd", proc+"/exe", proc+"/root"), isBelow) {
			pids = append(pids, pid)
		}
	}
	return pids
}
