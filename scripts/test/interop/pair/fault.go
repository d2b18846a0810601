package pair

import (
	"fmt"
	"os"
	"syscall"

	"github.com/urbd/urbd/scripts/lab"
)

// FailDisk makes the lower disk fail: "all", "writes", or "none" any more.
func (n *Node) FailDisk(how string) error {
	switch how {
	case "all":
		n.Lower().Fail(lab.FailAll)
	case "writes":
		n.Lower().Fail(lab.FailWrites)
	case "none":
		n.Lower().Heal()
	default:
		return fmt.Errorf("fail %q", how)
	}
	return nil
}

// Hang stops the node: requests to its lower disk wait, and with urbd the daemon too.
func (n *Node) Hang() error {
	n.hung = true
	if n.Kind == Urbd {
		n.daemon.Signal(syscall.SIGSTOP)
		return nil
	}
	return n.Lower().Suspend()
}

// Revive undoes Hang and FailDisk.
func (n *Node) Revive() {
	if n.hung {
		n.hung = false
		if n.Kind == Urbd {
			n.daemon.Signal(syscall.SIGCONT)
		} else if err := n.Lower().Resume(); err != nil {
			panic(err)
		}
	}
	if n.Lower().Failing() {
		n.Lower().Heal()
	}
}

// ForceDown takes the node down in whatever state it is, without telling anybody.
func (n *Node) ForceDown() error {
	err := n.Do("down")
	for try := 0; err != nil && try < 4; try++ {
		if s, e := n.State(); e == nil && s == unconfigured && n.Kind == Kernel {
			return nil
		}
		n.Admin("resume-io")
		for _, f := range n.faces {
			f.Admin("disconnect", "--force")
		}
		n.Admin("secondary")
		err = n.Do("down")
	}
	return err
}

// Restart ends a daemon that does not do as it is told, and starts another one.
func (n *Node) Restart() error {
	if n.daemon == nil {
		return fmt.Errorf("%s: kernel DRBD cannot be restarted", n.Label)
	}
	n.hangUp()
	n.daemon.Signal(syscall.SIGCONT)
	n.daemon.Kill()
	if _, err := n.Try("rm", "-rf", "/run/urbd/res"); err != nil {
		return err
	}
	os.Remove(n.Device())
	n.StartDaemon()
	return nil
}
