package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	interop "github.com/urbd/urbd/scripts/test/interop/pair"
)

// modules9Env names a folder with the modules of DRBD 9 for the guest's kernel.
const modules9Env = "URBD_DRBD9"

// These names take the place of a medium with -drbd9. All use RAM disks.
const (
	twoNodes    = "two"
	withDisk    = "three"  // the Primary has one
	withoutDisk = "client" // three, and it has none
	withQuorum  = "quorum" // three with disks, and quorum majority
)

// mesh is a full mesh of resources, of DRBD 9's module or of one daemon. The tools of both
// take the same words.
type mesh struct {
	what  string // drbd, urbd, or the commit of -release
	tools string // their path, up to "setup" and "meta"
	dev   string // path of the devices, up to the minor
	minor int    // of the first node, the Primary
	nodes int
	end   func() error

	// These are urbd's.
	metaFlag, peerFlag string
	pid                int
	engines            threads // By node.
}

// setupMeshes makes disks and subjects for -drbd9 and -release.
func (m *play) setupMeshes(medium string) error {
	disks, err := m.disks("ram")
	if err != nil {
		return err
	}
	nodes := 3
	if medium == twoNodes {
		nodes = 2
	}
	if m.wants("drbd") {
		if _, err = os.Stat("/sys/module/drbd"); err != nil {
			err = interop.Load9(os.Getenv(modules9Env))
		}
		m.meshes = append(m.meshes, &mesh{what: "drbd", tools: "drbd", dev: "/dev/drbd", minor: 1, nodes: nodes, end: func() error { return nil }})
	}
	if m.wants("urbd") {
		p := &urbdPair{dir: m.o.play}
		if err := errors.Join(err, p.startDaemon(m.ctx)); err != nil {
			return err
		}
		t := &mesh{what: cmp.Or(m.release, "urbd"), tools: filepath.Join(p.dir, "urbd"), dev: "/dev/ublkb", minor: 21, nodes: nodes,
			end: p.stopDaemon, metaFlag: m.o.checksums(), pid: p.daemon.Process.Pid}
		if m.o.plain {
			t.peerFlag = "--tls=no"
		}
		m.meshes = append(m.meshes, t)
	}
	for i, t := range m.meshes {
		if err == nil {
			err = t.up(m.ctx, disks[nodes*i:], medium)
		}
	}
	return err
}

// lines are the commands that bring node i up.
func (t *mesh) lines(i int, disk, medium string) (all []string) {
	client, quorum := medium == withoutDisk, "off"
	if medium == withQuorum {
		quorum = "majority"
	}
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	port := func(from, to int) int { return 7000 + 10*(t.minor+from) + to }
	add("setup new-resource n%d %[1]d --auto-promote=no --quorum=%s", i, quorum) // It has to be the first.
	if client && i == 0 {
		add("setup new-minor n0 %d 0 --diskless", t.minor)
	} else {
		add("setup new-minor n%d %d 0", i, t.minor+i)
		add("meta --force %d v09 %s internal create-md %d %s", t.minor+i, disk, t.nodes-1, t.metaFlag)
		add("setup attach %d %s %[2]s internal", t.minor+i, disk)
	}
	for k := 1; k < t.nodes; k++ {
		p := (i + k) % t.nodes
		add("setup new-peer n%d %d --_name=n%[2]d --protocol=C --connect-int=1 %s", i, p, t.peerFlag)
		add("setup new-path n%d %d 127.0.0.1:%d 127.0.0.1:%d", i, p, port(i, p), port(p, i))
		if client && p == 0 {
			add("setup peer-device-options n%d 0 0 --bitmap=no", i)
		}
		add("setup connect n%d %d", i, p)
	}
	return all
}

func (t *mesh) run(ctx context.Context, lines ...string) error {
	for _, line := range lines {
		if err := try(ctx, strings.Fields(t.tools+line)...); err != nil {
			return err
		}
	}
	return nil
}

// up leaves the first node Primary, and all disks UpToDate and filled.
func (t *mesh) up(ctx context.Context, disks []string, medium string) error {
	for i := range t.nodes { // Other threads wait for a ring while a block device is made.
		if err := t.run(ctx, t.lines(i, disks[i], medium)[0]); err != nil {
			return err
		}
		if t.pid != 0 {
			if err := await(ctx, "the thread of an engine", func() bool { return t.engines.findNext(t.pid) }); err != nil {
				return err
			}
		}
	}
	for i := range t.nodes {
		if err := t.run(ctx, t.lines(i, disks[i], medium)[1:]...); err != nil {
			return err
		}
	}
	if err := await(ctx, "connections of "+t.what, func() bool { return t.count(ctx, "all", "replication:Established") == t.nodes*(t.nodes-1) }); err != nil {
		return err
	}
	if err := t.run(ctx, fmt.Sprintf("setup new-current-uuid %d --clear-bitmap", t.minor+1)); err != nil {
		return err
	}
	if err := await(ctx, "UpToDate on the nodes of "+t.what, func() bool { return t.synced(ctx) }); err != nil {
		return err
	}
	if err := t.run(ctx, "setup primary n0"); err != nil {
		return err
	}
	if medium == withQuorum && t.what == "urbd" {
		if err := await(ctx, "a record", func() bool { return t.hasRecord(ctx) }); err != nil {
			return err
		}
	}
	return fill(ctx, t.device())
}

// count returns how often a word occurs in the status.
func (t *mesh) count(ctx context.Context, of, word string) int {
	text, _ := exec.CommandContext(ctx, t.tools+"setup", "status", "--verbose", of).Output()
	return strings.Count(string(text), word)
}

// hasRecord reports whether urbd's own promise is in force, so that writes take the path that checks the record.
func (t *mesh) hasRecord(ctx context.Context) bool {
	text, _ := exec.CommandContext(ctx, t.tools+"setup", "status", "--json", "n0").Output()
	return strings.Contains(string(text), `"promise": "urbd"`)
}

func (t *mesh) synced(ctx context.Context) bool {
	return t.count(ctx, "n0", "peer-disk:UpToDate") == t.nodes-1
}

func (t *mesh) name() string   { return t.what }
func (t *mesh) device() string { return fmt.Sprint(t.dev, t.minor) }

func (t *mesh) close() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	if !t.synced(ctx) {
		err = fmt.Errorf("%s has lost a peer: its figures are not those of %d nodes", t.what, t.nodes)
	}
	for i := range t.nodes {
		err = errors.Join(err, t.run(ctx, fmt.Sprint("setup down n", i)))
	}
	return errors.Join(err, t.end())
}
