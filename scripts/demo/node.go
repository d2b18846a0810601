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
	n := &node{Node: l.Node(name), s: s, dir: dir}
	s.Cleanup(func() {
		if s.Failed() && n.daemon != nil && n.daemon.Running() {
			out, err := n.Try(n.dir+"/urbdsetup", "status", resource, "--verbose", "--statistics")
			if err != nil {
				out = err.Error()
			}
			s.say("status of %s:\n%s", name, out)
		}
	})
	return n
}

// tool runs one of our programs on n and returns its output.
func (n *node) tool(program string, args ...string) string {
	return n.Run(append([]string{filepath.Join(n.dir, program)}, args...)...)
}

// adm runs urbdadm with the demo's configuration.
func (n *node) adm(args ...string) string {
	return n.tool("urbdadm", append([]string{"--config-file", filepath.Join(n.dir, "demo.conf")}, args...)...)
}

func (n *node) startDaemon() {
	n.daemon = n.StartDaemon(20*time.Second, "urbd", filepath.Join(n.dir, "urbd"), "--log-format", "console")
}

func (n *node) stopDaemon() {
	n.daemon.Signal(syscall.SIGTERM)
	n.daemon.Done(20 * time.Second)
}

// showStatus prints what an administrator sees.
func (n *node) showStatus() {
	n.s.say("%s# urbdadm status %s\n%s", n.Name, resource, n.adm("status", resource))
}

// device is the node of the ublk device while n is Primary.
func (n *node) device() string { return fmt.Sprintf("/dev/ublkb%d", n.status().dev().Minor) }

func (n *node) mount(dev string) {
	n.Run("mkdir", "-p", mnt)
	n.Run("mount", dev, mnt)
}

func (n *node) umount() { n.Run("umount", mnt) }

// copying is the copy of the tree as it runs.
type copying struct{ *lab.Proc }

func (n *node) startCopy() *copying {
	return &copying{n.Start("copy", n.dir+"/demo", "-play", n.dir, "-copy", mnt)}
}

func (n *node) compareTree() {
	n.RunFor(2*time.Minute, n.dir+"/demo", "-play", n.dir, "-compare", mnt)
}

// copied is how many bytes are on the disk. A copy that failed ends the play.
func (c *copying) copied() int64 {
	if !c.Running() {
		c.Done(0)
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
