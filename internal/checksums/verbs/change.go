package verbs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/verb"
)

var changes = map[string]genl.ChecksumsChange{"add": genl.ChecksumsAdd, "forget": genl.ChecksumsForget, "remove": genl.ChecksumsRemove}

// change does the same on each node with a disk. A node that fails does not stop the others, because a cluster may be mixed.
func (c *command) change(mode string) int {
	if c.Has("only-here") {
		return c.changeHere(mode)
	}
	conf, code := c.NeedConfig()
	if code != 0 {
		return code
	}
	l := conf.Local(c.resource)
	if l.Res == nil {
		return c.UsageError(fmt.Errorf("the configuration gives %s no resource %q. 'urbdadm sh-resources' lists the names", conf.Node, c.resource))
	}
	others := slices.DeleteFunc(l.Res.Machines(), func(h *config.Host) bool { return h == l.Host || !c.hasDisk(h) })
	if c.hasDisk(l.Host) || len(others) == 0 {
		code = c.changeHere(mode)
	}
	for _, h := range others {
		code = cmp.Or(c.changeOn(h.Name, mode), code)
	}
	return code
}

func (c *command) hasDisk(h *config.Host) bool {
	return slices.ContainsFunc(h.Volumes, func(v *config.Volume) bool { return v.Disk != "" && (c.volume < 0 || v.VNR == c.volume) })
}

func (c *command) changeOn(host, mode string) int {
	args := []string{"checksums", c.Words[0], "--" + mode, "--only-here"}
	if c.DryRun {
		fmt.Fprintf(c.Out, "%s would run: urbdadm %s\n", host, strings.Join(args, " "))
		return 0
	}
	ssh := remote.SSH(context.Background(), host, remote.Lasting, args...)
	ssh.Stdout, ssh.Stderr = c.Out, c.Err
	err := ssh.Run()
	if err == nil {
		return 0
	}
	fmt.Fprintln(c.Err, notDone(host, args, err))
	return verb.ExitFailed
}

// notDone advises to run the command on the node only if ssh has not got it there. A node that has refused has named the
// next step itself, and would refuse again.
func notDone(host string, args []string, err error) string {
	if exit, is := errors.AsType[*exec.ExitError](err); is && exit.ExitCode() == verb.ExitFailed {
		return host + " is not done, for the reason above."
	}
	return fmt.Sprintf("%s is not done. Run there: urbdadm %s", host, strings.Join(args, " "))
}

// changeHere changes each disk of this node, and goes on after a refusal.
func (c *command) changeHere(mode string) (code int) {
	devices, err := c.devices()
	if err != nil {
		return c.refuse(err)
	}
	node, err := c.Node()
	if err != nil {
		return c.Report(err)
	}
	for _, d := range devices {
		label := c.nameOf(&d) + " on " + node
		switch {
		case d.Disk == nil && d.Conf.IntentionalDiskless:
			fmt.Fprintf(c.Out, "%s has no disk.\n", label)
			continue
		case d.Disk == nil:
			fmt.Fprintf(c.Err, "%s: The disk is not attached. Run 'urbdadm attach %s' there, and repeat the command.\n", label, c.nameOf(&d))
			code = verb.ExitFailed
			continue
		case c.DryRun:
			fmt.Fprintf(c.Out, "%s: The daemon would %s the checksums of %s.\n", label, mode, d.Disk.BackingDev)
			continue
		}
		said, err := ask(d.Minor, changes[mode])
		if err != nil {
			return c.Report(err)
		}
		to := c.Out
		if !said.code.OK() {
			to, code = c.Err, verb.ExitFailed
		}
		fmt.Fprintf(to, "%s: %s\n", label, said.text)
	}
	return code
}

// answer is what the daemon says to a command.
type answer struct {
	code genl.RetCode
	text string
}

func ask(minor uint32, change genl.ChecksumsChange) (answer, error) {
	daemon, err := netlink.Dial()
	if err != nil {
		return answer{}, err
	}
	defer daemon.Close()
	m := genl.NewMessage(genl.CmdChecksums, minor, 0)
	m.Put(&genl.ChecksumsParms{Change: change})
	reply, err := daemon.Do(m)
	refused, isRefused := errors.AsType[*netlink.Error](err)
	switch {
	case isRefused && refused.Errno == unix.EPERM:
		return answer{}, errors.New("only root may change the checksums. Repeat the command with sudo")
	case err != nil:
		return answer{}, err
	}
	var said genl.CfgReply
	if _, err := reply.Get(&said); err != nil {
		return answer{}, err
	}
	a := answer{reply.Code(), strings.Join(said.InfoText, " ")}
	if !a.code.OK() && !slices.Contains([]genl.RetCode{genl.ErrDiskTooSmall, genl.ErrInvalidRequest}, a.code) {
		a.text = strings.TrimSpace(fmt.Sprintf("%v %s", a.code, a.text)) + ". Repeat the command when that is over."
	}
	return a, nil
}
