package protocol

import (
	"time"

	"github.com/urbd/urbd/internal/pattern"
)

// DaemonLog is the log file of a daemon that the agent starts without systemd.
const DaemonLog = "/var/log/urbd.log"

const (
	ConnectTimeout = time.Minute            // How long nodes may take to connect, and a resync may stall.
	SettleTimeout  = 10 * time.Second       // How long a transient state of the daemon may last.
	PollPeriod     = 100 * time.Millisecond // How often a wait asks the daemon for its state.
)

// RecordPromise is the promise of a volume that has a record.
const RecordPromise = "urbd"

// FirstPort is the TCP port at which init begins to search for a free one.
const FirstPort = 7789

// ResourceName matches the valid names of resources.
var ResourceName = pattern.Lazy(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}$`)
