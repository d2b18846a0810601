package vm

import (
	"fmt"
	"os"
	"path/filepath"
)

// workDir makes the directory of one guest. Its name carries our process id, so
// that a later run can remove what a killed one left behind.
func workDir() (string, error) {
	sweep(os.TempDir())
	return os.MkdirTemp("", fmt.Sprintf("urbd-guest-%d-", os.Getpid()))
}

// sweep removes the directories below tmp whose owner is gone. Another user's
// directory cannot be removed and stays.
func sweep(tmp string) {
	dirs, _ := filepath.Glob(filepath.Join(tmp, "urbd-guest-*-*"))
	for _, dir := range dirs {
		var pid int
		if _, err := fmt.Sscanf(filepath.Base(dir), "urbd-guest-%d-", &pid); err != nil {
			continue
		}
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); os.IsNotExist(err) {
			os.RemoveAll(dir)
		}
	}
}
