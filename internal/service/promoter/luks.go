package promoter

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file opens and closes the LUKS mapping below a mount that has a key file, and tests the key on nodes that do not
// run the service. systemd mounts a symbolic link (see volumeLink), which then points to the mapping. The mount unit
// and package evict therefore need not know about LUKS.

const (
	cryptsetup     = "cryptsetup"
	longestMapping = 127 // It is the limit of the device mapper for a name.
)

func mappingName(resource string, m servicefile.Mount) string {
	return fmt.Sprintf("urbd-%s-%d", resource, m.Volume)
}

func mappingPath(resource string, m servicefile.Mount) string {
	return "/dev/mapper/" + mappingName(resource, m)
}

// unlock opens the LUKS mapping of a mount that has a key file, and returns the device that holds the file system.
func (w worker) unlock(ctx context.Context, m servicefile.Mount, d *control.Device) (string, error) {
	if m.KeyFile == "" {
		return Device(d), nil
	}
	mapping := mappingPath(w.resource, m)
	if !isMissing(mapping) { // The service is restarted in place, or the promoter was.
		return mapping, nil
	}
	// If cryptsetup were killed, its mapping could appear after the stop has looked for it.
	return mapping, program.Run(context.WithoutCancel(ctx), cryptsetup, "open", "--type", "luks", "--key-file", m.KeyFile, Device(d), mappingName(w.resource, m))
}

// lock closes all mappings of the service. That also works after a forced demotion has taken the volume away.
func (w worker) lock(ctx context.Context) (err error) {
	for _, m := range w.service.Mounts {
		if m.KeyFile != "" && !isMissing(mappingPath(w.resource, m)) {
			err = errors.Join(err, program.Run(ctx, cryptsetup, "close", mappingName(w.resource, m)))
		}
	}
	return err
}

// GoodDisk returns the path of a volume's lower disk if that is UpToDate, or "". It may only be read.
func GoodDisk(d *control.Device) string {
	if d == nil || d.Disk == nil || d.Info.DiskState != genl.UpToDate {
		return ""
	}
	return d.Disk.BackingDev
}

// checkKey checks whether this node could open the LUKS volume of a mount.
func (f *Fitness) checkKey(ctx context.Context, resource string, m servicefile.Mount, d *control.Device) {
	_, missing := exec.LookPath(cryptsetup)
	info, err := os.Stat(m.KeyFile)
	switch {
	case len(mappingName(resource, m)) > longestMapping:
		f.blockStart("the device mapper takes no name as long as %s. Give the resource a shorter name", mappingName(resource, m))
	case missing != nil:
		f.blockStart("the program cryptsetup is missing. Install it on each node that may run the service")
	case err != nil || !info.Mode().IsRegular() || info.Size() == 0:
		f.blockStart("the key file %s is missing, empty or no regular file. Copy it to each node that may run the service", m.KeyFile)
	case info.Mode()&0o077 != 0:
		f.refuse("other users can read or change the key file %s. Run 'chmod 600 %[1]s' there", m.KeyFile)
	case GoodDisk(d) == "":
		f.remark("The key file %s cannot be tried here, because this node has no UpToDate disk.", m.KeyFile)
	default:
		if err := tryKey(ctx, keyTest{m.KeyFile, GoodDisk(d), info.ModTime().UnixNano(), info.Size(), headerDigest(GoodDisk(d))}); err != nil {
			f.refuse("the key file %s does not open LUKS on volume %d: %v", m.KeyFile, m.Volume, err)
		}
	}
}

// A keyTest identifies a test of one version of a key file against one version of a LUKS header.
type keyTest struct {
	file, disk    string
	changed, size int64
	header        [sha256.Size]byte
}

// headerDigest changes whenever a key is added to a volume or removed from it. The first block has the key slots of
// LUKS1, and the checksum of the whole header of LUKS2. If it cannot be read, the test of the key reports why.
func headerDigest(disk string) (digest [sha256.Size]byte) {
	f, err := os.Open(disk)
	if err != nil {
		return digest
	}
	defer f.Close()
	// The daemon's writes bypass the page cache, so no stale page may stay there. Both calls are only advisory.
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)
	defer func() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }()
	block := make([]byte, 4096)
	if _, err := f.ReadAt(block, 0); err != nil {
		return digest
	}
	return sha256.Sum256(block)
}

// keyTests caches a func() error for each keyTest. A test may take seconds and a GiB of memory.
var keyTests sync.Map

// failedKeyTestTTL is how long a failed test is cached. The failure may be transient, such as a lack of memory.
const failedKeyTestTTL = time.Minute

// tryKey tests a key against the header on the lower disk, because a Secondary's volume cannot be opened.
func tryKey(ctx context.Context, t keyTest) error {
	result, _ := keyTests.LoadOrStore(t, sync.OnceValue(func() error {
		err := testKey(ctx, t.file, t.disk)
		if err == nil {
			return nil
		}
		time.AfterFunc(failedKeyTestTTL, func() { keyTests.Delete(t) })
		return fmt.Errorf("%w. %s", err, keyAdvice(ctx, t))
	}))
	return result.(func() error)()
}

func testKey(ctx context.Context, file, disk string) error {
	// With locks cryptsetup would repair a header that a peer is just changing, and so write behind the daemon's back.
	return program.Run(ctx, cryptsetup, "open", "--test-passphrase", "--disable-locks", "--readonly", "--type", "luks", "--key-file", file, disk)
}

// keyAdvice says what to do about a key that has failed. It names luksFormat only where that destroys no header.
func keyAdvice(ctx context.Context, t keyTest) string {
	if !HasLUKS(t.disk) {
		return "If the volume is new, run 'cryptsetup luksFormat' on it"
	}
	key, _ := keyFile.ReadBytes(t.file) // cryptsetup has said why the file cannot be read.
	bare := bytes.TrimRight(key, "\r\n")
	switch {
	case len(bare) < len(key) && opens(ctx, bare, t.disk):
		return fmt.Sprintf("The key is right but for the newline at the end of the file. Remove that with 'truncate -s %d %s'", len(bare), remote.Quote(t.file))
	case len(bare) == len(key) && opens(ctx, append(key, '\n'), t.disk):
		return fmt.Sprintf("The key is right but for a newline that the file lacks at its end. Add that with 'echo >>%s'", remote.Quote(t.file))
	}
	return "Copy the right key there"
}

var keyFile stored.Kind

// opens reports whether a key opens the disk. It passes the key to cryptsetup in a memfd.
func opens(ctx context.Context, key []byte, disk string) bool {
	fd, err := unix.MemfdCreate("key", unix.MFD_CLOEXEC)
	if err != nil {
		return false
	}
	f := os.NewFile(uintptr(fd), "key")
	defer f.Close()
	_, err = f.Write(key)
	return err == nil && testKey(ctx, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd), disk) == nil
}

// HasLUKS reports whether a disk begins with a header of LUKS. One that cannot be read is left to the mount.
func HasLUKS(disk string) bool {
	const magic = "LUKS\xba\xbe"
	f, err := os.Open(disk)
	if err != nil {
		return false
	}
	defer f.Close()
	start := make([]byte, len(magic))
	_, err = f.ReadAt(start, 0)
	return err == nil && string(start) == magic
}
