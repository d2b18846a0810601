package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// node is a machine of the play with its daemon.
type node struct {
	*lab.Node
	s      *stage
	dir    string // programs and configuration
	daemon *lab.Proc
	events *lab.Proc // events2, while somebody follows
}

func newNode(s *stage, l *lab.Lab, dir, name string) *node {
	return &node{Node: l.Node(name), s: s, dir: dir}
}

// diagnose prints the status of n's daemon, or the log of a daemon that has ended.
func (n *node) diagnose() {
	switch {
	case n.daemon == nil:
	case n.daemon.Running():
		n.s.say("status of %s:\n%s", n.Name, n.tool("urbdsetup", "status", resource, "--verbose", "--statistics"))
	default:
		n.s.say("the daemon of %s has ended with status %d:\n%s", n.Name, n.daemon.Status(), n.daemon.Log())
	}
}

// tool runs one of our programs on n and returns its output. Such a command is a single step, and its end is its progress.
func (n *node) tool(program string, args ...string) string {
	return n.RunFor(n.s.stall, append([]string{filepath.Join(n.dir, program)}, args...)...)
}

// work runs a program that uses the replicated device, for as long as its requests get on.
func (n *node) work(args ...string) { n.finish(args[0], n.Start(filepath.Base(args[0]), args...)) }

// finish waits until a process has succeeded, for as long as requests to the replicated device get on.
func (n *node) finish(what string, p *lab.Proc) {
	n.s.await(what+" on "+n.Name, func() (string, bool) { return completedIO(), !p.Running() })
	p.Done(n.s.stall)
}

// adm runs urbdadm with the demo's configuration.
func (n *node) adm(args ...string) string {
	return n.tool("urbdadm", append([]string{"--config-file", filepath.Join(n.dir, "demo.conf")}, args...)...)
}

func (n *node) startDaemon() {
	n.daemon = n.StartDaemon(n.s.stall, "urbd", filepath.Join(n.dir, "urbd"), "--log-format", "console")
}

func (n *node) stopDaemon() {
	n.daemon.Signal(syscall.SIGTERM)
	n.finish("the end of urbd", n.daemon)
}

// showStatus prints what an administrator sees.
func (n *node) showStatus() {
	n.s.say("%s# urbdadm status %s\n%s", n.Name, resource, n.adm("status", resource))
}

// device is the node of the ublk device while n is Primary.
func (n *node) device() string { return fmt.Sprintf("/dev/ublkb%d", n.status().dev().Minor) }

func (n *node) mount(dev string) {
	n.work("mkdir", "-p", mnt)
	n.work("mount", dev, mnt)
}

func (n *node) umount() { n.work("umount", mnt) }

// copying is the copy of the tree as it runs.
type copying struct{ *lab.Proc }

func (n *node) startCopy() *copying {
	return &copying{n.Start("copy", n.dir+"/demo", "-play", n.dir, "-copy", mnt)}
}

func (n *node) compareTree() {
	n.work(n.dir+"/demo", "-play", n.dir, "-compare", mnt)
}

// copied is how many bytes are on the disk. A copy that failed ends the play.
func (c *copying) copied() int64 {
	if !c.Running() {
		c.Done(time.Minute) // It returns at once.
	}
	_, n := lastSync(c.Log())
	return n
}

// lastSync reads the last line of a copy's output: seconds since it began, bytes.
func lastSync(text string) (at float64, bytes int64) {
	whole := strings.TrimSpace(text[:strings.LastIndexByte(text, '\n')+1])
	fmt.Sscan(whole[strings.LastIndexByte(whole, '\n')+1:], &at, &bytes)
	return at, bytes
}

// longestPause is how many seconds the copy stood still at most.
func longestPause(text string) (longest float64) {
	last := 0.0
	for line := range strings.Lines(text) {
		at, _ := lastSync(line)
		longest, last = max(longest, at-last), at
	}
	return longest
}
