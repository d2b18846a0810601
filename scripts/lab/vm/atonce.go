package vm

import "runtime"

// AtOnce is how many guests to run side by side: each waits for much of its time, and has
// some GiB of memory.
func AtOnce() int { return min(4, runtime.NumCPU()) }
