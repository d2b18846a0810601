package e2e

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// This file makes the backups of a world, and verifies every backup in their folder with qemu-img.

// fakeSSH runs the far side on the same node, and notes its process so that it can be killed.
const fakeSSH = `#!/bin/bash
echo $$ >/run/receiver.pid
exec sh -c "exec ${@: -1}"
`

func (w *world) prepareBackups() {
	w.folder, w.scratch, w.states = w.t.TempDir(), w.t.TempDir(), map[int]prefix{}
	for _, n := range w.Nodes {
		n.Shell("mkdir -p /run/fake")
		n.WriteFile("/run/fake/ssh", fakeSSH)
		n.Shell("chmod +x /run/fake/ssh")
	}
}

// backUp makes one backup after the other until stop is closed, and kills one side of some. Any of them may fail.
func (w *world) backUp(n *native.Node, kills []time.Duration, stop <-chan struct{}) {
	for i := 0; ; i++ {
		script := w.backupCommand()
		if i < len(kills) {
			victim := []string{"$!", "$(cat /run/receiver.pid)"}[i%2]
			script = fmt.Sprintf("rm -f /run/receiver.pid; %s & sleep %.3f; kill -%d %s; wait", script, kills[i].Seconds(), syscall.SIGKILL, victim)
		}
		_, _ = n.Try("bash", "-c", script)
		select {
		case <-stop:
			if i >= len(kills) {
				return
			}
		default:
		}
	}
}

func (w *world) backupCommand() string {
	return fmt.Sprintf("PATH=/run/fake:$PATH urbdadm backup %s vault:%s --keep-last 4", r0, w.folder)
}

var stateName = regexp.MustCompile(`^\d{4}-.*Z-(\d+)$`)

// evaluateBackups checks that each backup shows a prefix, always the same one, and no shorter one than the backup before it. It
// returns that of the newest state.
func (w *world) evaluateBackups() (newest prefix, err error) {
	entries, err := os.ReadDir(w.folder)
	if err != nil {
		return newest, err
	}
	names := map[int]string{}
	var numbers []int
	for _, e := range entries {
		if m := stateName.FindStringSubmatch(e.Name()); m != nil {
			number, _ := strconv.Atoi(m[1]) // They are digits.
			names[number], numbers = e.Name(), append(numbers, number)
		}
	}
	slices.Sort(numbers)
	for _, number := range numbers {
		shown, err := w.readState(names[number])
		if known, isKnown := w.states[number]; err == nil && isKnown && known != shown {
			err = fmt.Errorf("it showed the steps %v, and now %v", known, shown)
		}
		if err == nil {
			for lane := range lanes {
				newest.least[lane]-- // A step that was not answered may have been lost with its Primary.
			}
			err = shown.checkMadeBetween(newest.least, w.load.progress())
		}
		if err != nil {
			return newest, fmt.Errorf("state %s: %w", names[number], err)
		}
		w.states[number], newest = shown, shown
	}
	w.counts["states"] = len(w.states)
	return newest, nil
}

func (w *world) readState(name string) (prefix, error) {
	var image [volumes][]byte
	raw := filepath.Join(w.scratch, "raw")
	for i := range image {
		said, err := exec.Command("qemu-img", "convert", "-O", "raw", filepath.Join(w.folder, name, fmt.Sprintf("volume%d.qcow2", i)), raw).CombinedOutput()
		if err != nil {
			return prefix{}, fmt.Errorf("qemu-img: %w: %s", err, said)
		}
		file, err := os.Open(raw)
		if err != nil {
			return prefix{}, err
		}
		image[i] = make([]byte, loadedSize)
		_, err = io.ReadFull(file, image[i])
		if err = errors.Join(err, file.Close()); err != nil {
			return prefix{}, err
		}
	}
	return prefixOf(image)
}
