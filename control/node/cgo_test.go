package node

import (
	"runtime/debug"
	"slices"
)

// cgoBuild says that the program has the C library, as the race detector's build does. That library
// reserves address space of its own for threads.
var cgoBuild = func() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"})
}()
