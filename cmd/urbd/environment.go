package main

import (
	"cmp"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/proc/memory"
)

// The settings in this file are environment variables and not flags. A successor gets the flags of its predecessor, and
// an older version would refuse a flag that it does not know.

const localFlush = "URBD_LOCAL_FLUSH"

// usermodeHelper returns the program that runs handlers, or "" if none are to be run. Mirrors the
// parameter usermode_helper of DRBD's module.
func usermodeHelper(self string, log zerolog.Logger) string {
	const name = "URBD_USERMODE_HELPER"
	switch value := os.Getenv(name); {
	case value == "disabled":
		return ""
	case filepath.IsAbs(value):
		return value
	case value != "":
		log.Warn().Str("value", value).Msgf("%s is ignored: set it to disabled, or to the absolute path of a program", name)
	}
	return beside(self, "urbdadm")
}

func maxResyncs(log zerolog.Logger) int {
	return envNumber(log, "URBD_MAX_PARALLEL_RESYNCS", 0, math.MaxInt32, "a number, 0 for no limit")
}

// sumCache returns the size of the cache for stored checksums, in bytes.
func sumCache(log zerolog.Logger) int64 {
	usual := int(min(memory.Total(os.DirFS("/"))/64>>20, math.MaxInt32))
	return int64(envNumber(log, "URBD_CHECKSUM_CACHE_MIB", usual, math.MaxInt32, "a number of MiB")) << 20
}

// pollers returns how many engine threads may busy-poll on a machine with so many CPUs, and for how long.
func pollers(log zerolog.Logger, cpus int) (int, time.Duration) {
	us := envNumber(log, "URBD_POLL_US", 250, 1000, "a number of microseconds from 0 to 1000")
	if us == 0 || runtime.NumCPU() == 1 {
		return 0, 0
	}
	return cpus / 2, time.Duration(us) * time.Microsecond
}

// envNumber returns the value of an environment variable, which has to be between 0 and most. A wrong value must not
// keep volumes from being served, so envNumber logs what is wanted and returns the default, usual.
func envNumber(log zerolog.Logger, name string, usual, most int, wanted string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(usual)))
	if err != nil || n < 0 || n > most {
		log.Warn().Str("value", os.Getenv(name)).Msgf("%s is ignored: set it to %s", name, wanted)
		return usual
	}
	return n
}
