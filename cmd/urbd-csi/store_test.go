package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
)

// This file gives a site its location, and has the calls of the snapshotter.

const (
	locationSecret = "backup-keys"
	password       = "open-sesame" // It opens emptyRepository.
	storeKey       = "key-of-the-store"
	// emptyRepository has a key that is cheap to derive. With one from "restic init", each run of restic takes half a second.
	emptyRepository = "internal/backup/restic/e2e/testdata/empty"
)

func (c *memoryCluster) Archives() (all []*volume.Archive) {
	c.edit(func() {
		for _, a := range c.archives {
			all = append(all, &a)
		}
	})
	return all
}

func (c *memoryCluster) ReadArchive(_ context.Context, id string) (a *volume.Archive, _ error) {
	c.edit(func() { a = new(c.archives[id]) })
	a.Volume, a.Snapshots = id, slices.Clone(a.Snapshots)
	return a, nil
}

func (c *memoryCluster) StoreArchive(_ context.Context, a *volume.Archive) (err error) {
	c.edit(func() {
		if c.archives[a.Volume].Version != a.Version {
			err = errConflict
			return
		}
		c.versions++
		stored := volume.Archive{Version: fmt.Sprint(c.versions)}
		err = jsonform.Unmarshal(must(jsonform.Marshal(a)), &stored)
		c.archives[a.Volume] = stored
	})
	return err
}

func (c *memoryCluster) ForgetArchive(_ context.Context, a *volume.Archive) (err error) {
	c.edit(func() {
		if c.archives[a.Volume].Version != a.Version {
			err = errConflict
			return
		}
		delete(c.archives, a.Volume)
	})
	return err
}

func (c *memoryCluster) ReadSecret(_ context.Context, name string) (keys map[string][]byte, _ error) {
	if name != locationSecret {
		return nil, fmt.Errorf("there is no Secret %q", name)
	}
	c.edit(func() { keys = maps.Clone(c.keys) })
	return keys, nil
}

func (c *memoryCluster) HasNamespace(_ context.Context, name string) (exists bool, _ error) {
	c.edit(func() { exists = slices.Contains(c.namespaces, name) })
	return exists, nil
}

// makeStore gives the agents a restic that first runs the script of troubleStore.
func (s *site) makeStore() {
	s.api.archives = map[string]volume.Archive{}
	s.api.keys = map[string][]byte{"RESTIC_PASSWORD": []byte(password + "\n"), "AWS_SECRET_ACCESS_KEY": []byte(storeKey)}
	for _, name := range []string{"bin", "store"} {
		check(s.t, os.Mkdir(filepath.Join(s.dir, name), 0o755))
	}
	restic, _ := exec.LookPath("restic") // Without it, the tests that need it fail.
	script := fmt.Sprintf(`#!/bin/sh
dir=%s restic=%s
. $dir/trouble
[ "$1" = init ] || exec $restic "$@"
mkdir -p "$RESTIC_REPOSITORY" && cd "$RESTIC_REPOSITORY" && mkdir -p data index locks snapshots && cp -r %s/keys %[3]s/config .
`, s.dir, restic, must(filepath.Abs(emptyRepository)))
	check(s.t, os.WriteFile(s.dir+"/bin/restic", []byte(script), 0o755))
	s.troubleStore("")
}

// troubleStore has each later run of restic begin with a script. That has restic's arguments, $restic, and the site's folder $dir.
func (s *site) troubleStore(script string) {
	check(s.t, os.WriteFile(s.dir+"/trouble.new", []byte(script), 0o644))
	check(s.t, os.Rename(s.dir+"/trouble.new", s.dir+"/trouble"))
}

// storeIsAway also gives all secrets away, as a careless store might.
const storeIsAway = `echo "the store refuses $AWS_SECRET_ACCESS_KEY and $RESTIC_PASSWORD" >&2; exit 1`

// holdStore has the runs of restic wait whose arguments fit a pattern of the shell. await returns when one does.
func (s *site) holdStore(pattern string) (await, release func()) {
	check(s.t, os.RemoveAll(s.dir+"/waiting"))
	check(s.t, os.WriteFile(s.dir+"/held", nil, 0o644))
	s.troubleStore(`case "$*" in ` + pattern + `) : >$dir/waiting; while [ -e $dir/held ]; do sleep 0.05; done; esac`)
	await = func() {
		s.await("a restic that waits", func() error { _, err := os.Stat(s.dir + "/waiting"); return err })
	}
	return await, func() { check(s.t, os.Remove(s.dir+"/held")) }
}

// These are the runs that write and read the data of a backup.
const writingData, readingData = `backup*urbd-data=*`, `mount*`

// expectEmptyStore wants no snapshot and no data in the repository of any volume, and no entry in the register.
func (s *site) expectEmptyStore() {
	s.t.Helper()
	for _, pattern := range []string{"*/snapshots/*", "*/locks/*", "v-*/data/*/*"} {
		if left := must(filepath.Glob(s.dir + "/store/" + pattern)); len(left) > 0 {
			s.t.Errorf("the store still has %q", left)
		}
	}
}

// expectNoSecrets looks at the logs, the events, the volumes' Secrets, the health and the nodes' files.
func (s *site) expectNoSecrets() {
	s.t.Helper()
	texts := []string{string(must(os.ReadFile(s.controllerLog()))), s.health(), string(must(jsonform.Marshal([]any{s.api.Volumes(), s.api.Archives()})))}
	s.api.edit(func() { texts = append(texts, s.api.messages...) })
	for _, n := range s.nodes {
		texts = append(texts, n.agent.Log(), n.Shell("grep -rs --exclude='*.img' -e "+password+" -e "+storeKey+" /var/lib/urbd /etc/urbd.d /run/urbd || true"))
	}
	for _, text := range texts {
		if strings.Contains(text, password) || strings.Contains(text, storeKey) {
			s.t.Errorf("a secret is in: %s", text)
		}
	}
}

func (c *claim) snapshotRequest(name string) *csi.CreateSnapshotRequest {
	return &csi.CreateSnapshotRequest{SourceVolumeId: c.id, Name: name, Parameters: map[string]string{"csi.storage.k8s.io/volumesnapshot/name": name}}
}

func (s *site) cut(q *csi.CreateSnapshotRequest) *csi.Snapshot {
	s.t.Helper()
	r, err := s.CreateSnapshot(s.t.Context(), q)
	check(s.t, err)
	return r.Snapshot
}

// awaitReady repeats the call, as the sidecar does. The snapshot has to keep its id and its instant.
func (s *site) awaitReady(q *csi.CreateSnapshotRequest) (id string) {
	s.t.Helper()
	first := s.cut(q)
	s.await("the snapshot "+q.Name, func() error {
		switch now := s.cut(q); {
		case now.SnapshotId != first.SnapshotId || !now.CreationTime.AsTime().Equal(first.CreationTime.AsTime()):
			s.t.Fatalf("the snapshot was %v, and is %v", first, now)
		case !now.ReadyToUse:
			return fmt.Errorf("it is %v", now)
		}
		return nil
	})
	return first.SnapshotId
}

func (c *claim) snapshot(name string) (id string) {
	c.t.Helper()
	return c.awaitReady(c.snapshotRequest(name))
}

func (s *site) deleteSnapshot(id string) {
	s.t.Helper()
	_, err := s.DeleteSnapshot(s.t.Context(), &csi.DeleteSnapshotRequest{SnapshotId: id})
	check(s.t, err)
}

func (s *site) awaitSnapshots(id string, count int) {
	s.t.Helper()
	s.await("the snapshots in the archive", func() error {
		if a := must(s.api.ReadArchive(s.t.Context(), id)); len(a.Snapshots) != count {
			return fmt.Errorf("the archive is %+v", a)
		}
		return nil
	})
}

// from gives the claim a snapshot or a volume as its source.
func (c *claim) from(id string) *claim {
	c.request.VolumeContentSource = request.ContentSource(&volume.Volume{Source: id})
	return c
}

// sum returns the checksum of what a pod has in the claim's file, or in the first bytes of its device.
func (c *claim) sum(n *siteNode, bytes int) string {
	return n.Shell(fmt.Sprintf("head -c %d %s | sha256sum", bytes, c.file()))
}

// scribble writes random bytes at the start of the claim's file, with some flags of dd.
func (c *claim) scribble(n *siteNode, bytes int, conv string) {
	n.Shell(fmt.Sprintf("head -c %d /dev/urandom | dd of=%s bs=1M iflag=fullblock conv=%s status=none", bytes, c.file(), conv))
}

// expectSum starts a pod, and ends it again.
func (c *claim) expectSum(n *siteNode, bytes int, want string) {
	c.t.Helper()
	c.startPod(n)
	if got := c.sum(n, bytes); got != want {
		c.t.Fatalf("%s reads %s from %s, and should read %s", n.Name, got, c.request.Name, want)
	}
	c.endPod(n)
}
