// Package netns names network namespaces so that another process of the same boot finds them again.
//
// An ID holds no reference. A namespace is found by a process that lives in it, or by the name that
// "ip netns" has given it. So the daemon leaves no mounts behind, and a namespace ends as it would
// without the daemon once its connections are gone. The daemon ends those when it finds the namespace
// abandoned.
package netns

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// ID is a network namespace.
type ID struct {
	Inode  uint64 `json:"Inode"`  // /proc shows it. The kernel gives it to another namespace when this one has ended.
	Cookie uint64 `json:"Cookie"` // SO_NETNS_COOKIE. The kernel never gives it twice during a boot.
}

const own = "/proc/thread-self/ns/net"

// searchPatterns are where namespaces are looked for. Names come first, because they are few.
var searchPatterns = []string{"/run/netns/*", "/proc/1/root/run/netns/*", "/proc/[0-9]*/ns/net"}

// lastFound has the path at which each ID was found last.
var lastFound sync.Map

// Own returns the namespace of the calling thread.
func Own() (ID, error) {
	var st unix.Stat_t
	if err := unix.Stat(own, &st); err != nil {
		return ID{}, fmt.Errorf("%s: %w", own, err)
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return ID{}, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	cookie, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	return ID{st.Ino, cookie}, os.NewSyscallError("SO_NETNS_COOKIE", err)
}

// Of returns the ID of an open namespace.
func Of(ns *os.File) (ID, error) {
	leave, err := enter(ns)
	if err != nil {
		return ID{}, err
	}
	defer leave()
	return Own()
}

// Enter moves the calling goroutine into the namespace, until that goroutine calls leave. Further
// calls of leave do nothing.
func (id ID) Enter() (leave func(), err error) {
	if path, ok := lastFound.Load(id); ok {
		if leave, err := id.enterAt(path.(string)); err == nil {
			return leave, nil
		}
		lastFound.Delete(id)
	}
	why := errNotFound
	for _, pattern := range searchPatterns {
		paths, _ := filepath.Glob(pattern) // Glob fails only for a malformed pattern.
		for _, path := range paths {
			leave, err := id.enterAt(path)
			if err == nil {
				lastFound.Store(id, path)
				return leave, nil
			}
			if err != errOther {
				why = err
			}
		}
	}
	return nil, fmt.Errorf("the path was made in network namespace net:[%d], which cannot be entered: %w", id.Inode, why)
}

var (
	errNotFound = errors.New("it has ended, or no process of it is seen from the daemon's pid namespace")
	errOther    = errors.New("another namespace, or none")
)

// IsAbandoned reports whether the namespace has no process and no name any more. Only sockets and other descriptors
// may keep it alive then. IsAbandoned returns false if it cannot find that out.
func (id ID) IsAbandoned() bool {
	leave, err := id.Enter()
	if err == nil {
		leave()
	}
	if !errors.Is(err, errNotFound) {
		return false
	}
	// A namespace may have a name outside of /run/netns, and such a name appears among the mounts. If the mounts
	// cannot be read, the search in Enter may have failed as well, so the namespace does not count as abandoned.
	table, err := os.Open("/proc/1/mountinfo")
	if err != nil {
		return false
	}
	defer table.Close()
	root := fmt.Sprintf("net:[%d]", id.Inode)
	names, err := mountinfo.GetMountsFromReader(table, func(m *mountinfo.Info) (skip, stop bool) { return m.Root != root, false })
	return err == nil && len(names) == 0
}

func (id ID) enterAt(path string) (leave func(), err error) {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Ino != id.Inode {
		return nil, errOther
	}
	ns, err := os.Open(path)
	if err != nil {
		return nil, errOther
	}
	defer ns.Close()
	if leave, err = enter(ns); err != nil {
		return nil, err
	}
	if is, err := Own(); err != nil || is != id {
		leave()
		return nil, errOther
	}
	return leave, nil
}

func enter(ns *os.File) (leave func(), err error) {
	runtime.LockOSThread()
	home, err := os.Open(own)
	if err != nil {
		runtime.UnlockOSThread()
		return nil, err
	}
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return nil, errors.Join(os.NewSyscallError("setns", err), home.Close())
	}
	return sync.OnceFunc(func() {
		defer home.Close()
		// A thread that cannot return to its original namespace stays locked, and so ends with its goroutine.
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}), nil
}
