package netlink

import (
	"io"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// socketList is the kernel's list of the netlink sockets of one network namespace: that of
// the thread which opened it, whichever thread reads it later.
type socketList struct {
	mu   sync.Mutex // the kernel keeps one position for the file
	file *os.File
}

func openSocketList() (*socketList, error) {
	file, err := os.Open("/proc/thread-self/net/netlink")
	if err != nil {
		return nil, err
	}
	return &socketList{file: file}, nil
}

func (l *socketList) close() { _ = l.file.Close() }

// boundSocket is what the kernel shows of a socket.
type boundSocket struct {
	inode  string
	groups uint32 // the multicast groups that it has joined; bit 0 is group 1
}

// find returns the USERSOCK socket that has a port id. The kernel gives its list page by page
// and counts the lines from the start each time, so a socket that is closed meanwhile hides
// another one. That is why a miss is tried again.
func (l *socketList) find(port uint32) (boundSocket, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	protocol, id := strconv.Itoa(unix.NETLINK_USERSOCK), strconv.FormatUint(uint64(port), 10)
	for range 8 {
		text, _ := io.ReadAll(io.NewSectionReader(l.file, 0, math.MaxInt64))
		for line := range strings.Lines(string(text)) {
			// sk Eth Pid Groups Rmem Wmem Dump Locks Drops Inode
			if c := strings.Fields(line); len(c) >= 10 && c[1] == protocol && c[2] == id {
				groups, err := strconv.ParseUint(c[3], 16, 32)
				return boundSocket{inode: c[9], groups: uint32(groups)}, err == nil
			}
		}
	}
	return boundSocket{}, false
}

// portInode returns the inode of the socket that has a port id in the network namespace of
// this thread, or "".
func portInode(port uint32) string {
	l, err := openSocketList()
	if err != nil {
		return ""
	}
	defer l.close()
	sock, _ := l.find(port)
	return sock.inode
}
