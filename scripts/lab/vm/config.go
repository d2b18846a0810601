package vm

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Config is one guest and what runs in it.
type Config struct {
	Args    []string      // the command and its arguments, run as root
	Dir     string        // working directory, "" for this process's
	Env     []string      // NAME=VALUE, added to URBD_* of this process
	Shell   bool          // an interactive shell on this terminal instead of Args
	Init    []string      // becomes process 1 and has to run Command, which is Args; their output is in the result directory
	Timeout time.Duration // The limit for the guest's whole run, or 0 for none.

	CPUs   int           // virtual CPUs, 0 for 2
	MemMB  int           // memory, 0 for 3072 MiB; three quarters of it hold written files
	Accel  string        // "tcg" (default), "kvm", or "icount": emulated, each instruction takes 2 ns whatever else this machine does; "icount-warp" also skips idle time
	Disks  []Disk        // /dev/vda, /dev/vdb ...
	Shares []string      // directories of the host, writable in the guest under the same path
	Tap    string        // a tap device of the host, which becomes eth0; "" for no network
	Hung   time.Duration // panic when a task sleeps uninterruptibly for longer, 0 for never
	Append string        // more kernel parameters

	FewSwitches bool // A guest with one CPU gives its threads long time slices, which the emulator runs faster.

	Result string // directory that is /result in the guest; "" for a temporary one
	Keep   bool   // leave a temporary result directory behind

	Stdout, Stderr io.Writer            // the command's output, live; nil discards
	Say            func(string, ...any) // progress of the harness itself; nil discards
}

// Disk is one virtio disk of a guest.
type Disk struct {
	Size     int64  // bytes
	File     string // backing file, kept; "" for a temporary one
	Volatile bool   // has a write cache that wants flushes; otherwise every write is durable
	Block    int    // logical block size in bytes, 0 for 512
	NBD      string // socket of a server (package nbd) that is the disk, whatever Size and File say
}

// ParseDisk reads size=N[K|M|G|T][,volatile][,block=N][,file=PATH].
func ParseDisk(s string) (Disk, error) {
	var d Disk
	for field := range strings.SplitSeq(s, ",") {
		key, value, _ := strings.Cut(field, "=")
		var err error
		switch key {
		case "size":
			d.Size, err = parseSize(value)
		case "volatile":
			d.Volatile = true
		case "block":
			d.Block, err = strconv.Atoi(value)
		case "file":
			d.File = value
		default:
			err = fmt.Errorf("unknown field, want size=, volatile, block= or file=")
		}
		if err != nil {
			return d, fmt.Errorf("disk %q: %s: %w", s, field, err)
		}
	}
	if d.Size <= 0 {
		return d, fmt.Errorf("disk %q: size= is missing", s)
	}
	return d, nil
}

// parseSize reads a number of bytes with an optional binary unit.
func parseSize(s string) (int64, error) {
	shift := 0
	if s != "" {
		if i := strings.IndexByte("KMGT", s[len(s)-1]); i >= 0 {
			shift, s = 10*(i+1), s[:len(s)-1]
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 0 || n > 1<<(62-shift) {
		return 0, fmt.Errorf("%q is not a size such as 512M", s)
	}
	return n << shift, nil
}

// complete fills in defaults and makes paths absolute.
func (c *Config) complete() error {
	if len(c.Args) == 0 && !c.Shell {
		return fmt.Errorf("guest: no command")
	}
	if c.CPUs == 0 {
		c.CPUs = 2
	}
	if c.MemMB == 0 {
		c.MemMB = 3072
	}
	if c.Accel == "" {
		c.Accel = "tcg"
	}
	if c.Stdout == nil {
		c.Stdout = io.Discard
	}
	if c.Stderr == nil {
		c.Stderr = io.Discard
	}
	if c.Say == nil {
		c.Say = func(string, ...any) {}
	}
	if c.Dir == "" {
		wd, err := os.Getwd()
		if err != nil {
			return err
		}
		c.Dir = wd
	}
	for i, s := range c.Shares {
		abs, err := filepath.Abs(s)
		if err != nil {
			return err
		}
		if st, err := os.Stat(abs); err != nil || !st.IsDir() {
			return fmt.Errorf("guest: share %s is not a directory", s)
		}
		c.Shares[i] = abs
	}
	return nil
}
