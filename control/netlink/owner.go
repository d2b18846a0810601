package netlink

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// PortTaken is the error of Listen while another process has the port.
type PortTaken struct {
	Port uint32
	PID  int    // 0 if it cannot be seen from this pid namespace
	UID  uint32 // of PID
}

func (e *PortTaken) Error() string {
	if e.PID == 0 {
		return fmt.Sprintf("netlink port %#x is taken by a process that cannot be seen from this pid namespace", e.Port)
	}
	return fmt.Sprintf("netlink port %#x is taken by process %d (%s) of uid %d: stop it first", e.Port, e.PID, processName(e.PID), e.UID)
}

// Stranger reports whether the process that has the port cannot be a daemon, because it does not run as root.
func (e *PortTaken) Stranger() bool { return e.PID != 0 && e.UID != 0 }

func portTaken(port uint32) error {
	e := &PortTaken{Port: port, PID: portOwner(port)}
	if e.PID != 0 {
		uid, err := effectiveUID(e.PID)
		if err != nil {
			return fmt.Errorf("netlink port %#x was taken by a process that has ended: try again", port)
		}
		e.UID = uid
	}
	return e
}

// portOwner finds the process that has bound a USERSOCK port id in our network
// namespace: /proc/thread-self/net/netlink gives the inode, /proc/PID/fd who holds it.
// It returns 0 if that cannot be seen from here.
func portOwner(port uint32) int {
	inode := portInode(port)
	if inode == "" {
		return 0
	}
	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && to == "socket:["+inode+"]" {
			pid, _ := strconv.Atoi(strings.Split(fd, "/")[2])
			return pid
		}
	}
	return 0
}

// checkOwner fails if a process that does not run as root has the port. It returns nil if the caller may not see that
// process.
func checkOwner(port uint32) error {
	pid := portOwner(port)
	if pid == 0 {
		return nil
	}
	uid, err := effectiveUID(pid)
	if err != nil || uid == 0 { // it has ended, or is urbd
		return nil
	}
	return impostor(port, pid, uid)
}

// impostor is the error of a client that finds another program in the daemon's place.
func impostor(port uint32, pid int, uid uint32) error {
	who := "a process that cannot be seen from this pid namespace"
	if pid != 0 {
		who = fmt.Sprintf("process %d (%s)", pid, processName(pid))
	}
	hint := "if that is no urbd, end it"
	if inUserNamespace() {
		hint = "in a user namespace without the machine's root nobody can tell whether that is urbd: ask outside of it"
	}
	return fmt.Errorf("netlink port %#x is served by %s of uid %d, and urbd is root's: %s", port, who, uid, hint)
}

// inUserNamespace reports whether the machine's root is nobody here.
func inUserNamespace() bool {
	b, err := os.ReadFile("/proc/self/uid_map")
	f := strings.Fields(string(b))
	return err == nil && (len(f) != 3 || f[0] != "0" || f[1] != "0")
}

func effectiveUID(pid int) (uint32, error) {
	p := openProcess(pid)
	if p == nil {
		return 0, unix.ESRCH
	}
	defer p.close()
	text, err := p.status("Uid")
	if err != nil {
		return 0, err
	}
	var real, effective uint32
	_, err = fmt.Sscan(text, &real, &effective)
	return effective, err
}

// processName returns the command name of a process for messages.
func processName(pid int) string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return "?"
	}
	return strings.TrimSpace(string(b))
}
