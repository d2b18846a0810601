package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
)

// A refusal is what drbdmeta prints, and one more line with the next step.
func TestRefusalsHaveANextStep(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(disk, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	as := func(name, line string) (int, string) {
		var out, errs bytes.Buffer
		e := newEnv(append([]string{name}, strings.Fields(line)...))
		e.stdin, e.stdout, e.stderr, e.runDir, e.varLib = strings.NewReader(""), &out, &errs, t.TempDir(), []string{t.TempDir()}
		return e.main(), errs.String()
	}
	for line, want := range map[string]string{
		"":                                         "Write the command as in",
		"--forse":                                  "Did you mean '--force'?",
		"--node-id":                                "Write it as --node-id=",
		"--node-id=99":                             "Correct the value of --node-id",
		"one v09 DISK internal dump-md":            "Write the N of /dev/drbdN",
		"1 v10 DISK internal dump-md":              "Write v09",
		"1 v09 DISK inside dump-md":                "Write 'internal'",
		"1 v09 DISK internal dumpmd":               "Did you mean 'dump-md'?",
		"1 v09 DISK internal get-gi":               "Add --node-id=N",
		"1 v09 DISK internal dump-md":              "--force works on the file itself",
		"1 v09 /no/disk internal dump-md":          "'lsblk' lists the disks",
		"-f 1 v09 DISK internal dump-md":           "Only if it is new, run: urbdmeta 1 v09 DISK internal create-md MAX_PEERS",
		"-f 1 v09 DISK internal create-md":         "Add the number of peers",
		"-f 1 v09 DISK 3 create-md 1":              "Choose a lower index",
		"-f 1 v09 DISK internal set-node-id":       "one argument: set-node-id ID",
		"1 v09 DISK internal verify-dump /no/dump": "Check the name /no/dump",
	} {
		line, want = strings.ReplaceAll(line, "DISK", disk), strings.ReplaceAll(want, "DISK", disk)
		exit, own := as("urbdmeta", line)
		drbdExit, drbd := as("drbdmeta", line)
		if line == "" { // drbdmeta prints its usage to standard output.
			drbd, _, _ = strings.Cut(own, "COMMANDS:")
		}
		if next, same := strings.CutPrefix(own, drbd); exit == 0 || exit != drbdExit || drbd == "" || !same || !strings.Contains(next, want) {
			t.Errorf("%s: exit code %d and %q, want %q in it; as drbdmeta %d and %q", line, exit, own, want, drbdExit, drbd)
		}
	}
}

// New meta data are advised only where none were found, or as a conversion that asks.
func TestAdviceOnMetaData(t *testing.T) {
	t.Setenv("URBD_VOLUME", "demo/0")
	c := &call{device: "/dev/sdb"}
	for problem := md.NoSignature; problem <= md.UnknownFeature; problem++ {
		next := c.adviseOnMetaData(problem)
		if strings.Contains(next, "urbdadm create-md demo/0") != (problem == md.NoSignature || problem == md.UnknownVersion) {
			t.Errorf("problem %d: %s", problem, next)
		}
	}
}
