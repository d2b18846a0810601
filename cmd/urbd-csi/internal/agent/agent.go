// Package agent is the driver's part on each node. It has no token for the API server, and needs none.
//
//	kubelet ----CSI----> node.go, mounts.go   promotes, mounts and grows, at the paths that paths.go allows
//	controller --link--> members.go           records, disks, the one mkfs, and removal
//	                     report.go            what the node has
//	                     findings.go          the health of its volumes, and filesystem.go that of their file systems
//	                     rescue.go            forces the promotion of the last disk
//	                     tasks.go             stores backups, fills new volumes, and works on the backup location
//	by itself            upkeep.go            brings resources up after a boot, and reattaches failed disks
//	                     addresses.go         follows nodes whose addresses have changed
//	                     shutdown.go          releases the volumes when the node goes down
//
// agent.go has the type Agent and its options. pool.go has the files, and poolmark.go notices a pool that is not mounted.
// logical.go has the logical volumes, and lvm.go runs LVM.
//
// The record of a volume (its volume.Volume) is the first thing that a node gets and the last that it loses. So a disk
// without a record holds data whose record is lost, and is never formatted.
package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/rs/zerolog"
	mount "k8s.io/mount-utils"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/proc/program"
)

const resourceDir = "/etc/urbd.d"

// Options are an agent's command line.
type Options struct {
	Node           string
	ReservePercent int64
	KubeletDir     string
	Groups         []string // The volume groups that may get disks.
	// NBDHelper makes block devices of NBD sockets, for tests on a kernel without ublk.
	NBDHelper string
}

// An Agent serves one node.
type Agent struct {
	Options
	log     zerolog.Logger
	mounter mount.Interface

	locks volume.Locks
	space sync.Mutex // It is held from the check of the free space until the disk is allocated.

	marking   sync.Mutex // It is held while the pool is compared with its note.
	measuring sync.Mutex // It keeps an old measurement of the volume groups from replacing a later one.
	refusals  sync.Map   // refusals has the last failure to mount each volume, as a refusal, by the volume's id.
	ungrown   sync.Map   // The error of the last try to grow a mounted file system, by the volume's id.
	jobs      sync.Map   // A *job by the key of its task.
	zeroings  sync.Map   // A *zeroing by the volume's id.

	mu       sync.Mutex
	groups   map[string]int64 // The free bytes of each volume group. The map is replaced, and never changed.
	sectors  map[string]int   // The sector size of each volume group. This map too is only replaced.
	sessions map[string]int   // For each volume, how many runs of "urbdadm init" or "apply" are connected.
}

// New prepares the node's folders.
func New(o Options, log zerolog.Logger) (*Agent, error) {
	if err := errors.Join(atomicfile.MakeDir(volume.Pool), os.Chmod(volume.Pool, 0o700), atomicfile.MakeDir(resourceDir), os.MkdirAll("/run/lock", 0o755)); err != nil {
		return nil, err
	}
	_ = os.RemoveAll(volume.Pool + "/cache") // An agent of 0.6 has kept caches of restic there, which only take room.
	main := config.DefaultFiles[0]
	if _, err := os.Stat(main); errors.Is(err, fs.ErrNotExist) {
		if err := atomicfile.Write(main, fmt.Appendf(nil, "# Written by urbd-csi.\ninclude %q;\n", resourceDir+"/*.res"), 0o644); err != nil {
			return nil, err
		}
	}
	return &Agent{Options: o, log: log, mounter: mount.NewWithoutSystemd(""), sessions: map[string]int{}}, nil
}

func adm(ctx context.Context, args ...string) error { return program.Run(ctx, "urbdadm", args...) }

// Health returns what "urbdadm health" says of a volume.
func (a *Agent) Health(ctx context.Context, id string) string {
	text, err := exec.CommandContext(ctx, "urbdadm", "health", id).CombinedOutput()
	if len(text) == 0 && err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(text))
}
