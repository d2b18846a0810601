package verbs

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/verb"
)

// A read of a hung disk cannot be interrupted, and the process that has issued it cannot end, not even by SIGKILL.
// So doctor leaves each read to a child. That child stays until the disk answers, and doctor does not wait for it.

var inspectDiskVerb = verb.Verb{Name: "look-at-disk", IsExpert: true, Run: run(command.inspectDisk), Usage: "DEVICE",
	Help: "read the start of a lower disk for doctor, which runs this command", Example: "look-at-disk /dev/sdb"}

// diskTimeout is how long a lower disk may take for one read.
const diskTimeout = 5 * time.Second

// diskReport is what the child process prints.
type diskReport struct {
	Disk  machine.LowerDisk `json:"Disk"`
	Error string            `json:"Error"`
}

func (c command) inspectDisk() int {
	if len(c.Words) != 1 || c.Words[0] == "" || c.Words[0][0] != '/' {
		return c.UsageError(errors.New("look-at-disk takes one device: give its whole path"))
	}
	disk, err := machine.InspectDisk(c.Words[0])
	report := diskReport{Disk: disk}
	if err != nil {
		report.Error = err.Error()
	}
	c.PrintJSON(report)
	return 0
}

// inspectDiskInChild is machine.InspectDisk that gives up after diskTimeout.
func inspectDiskInChild(path string) (machine.LowerDisk, error) {
	unread := machine.LowerDisk{Names: []string{path}}
	whole, err := filepath.Abs(path)
	if err != nil {
		return unread, err
	}
	// The child gets none of our streams, because whoever reads those would wait for its end.
	var out bytes.Buffer
	child := exec.Command("/proc/self/exe", "look-at-disk", whole)
	child.Args[0], child.Stdout = "urbdadm", &out
	if err := child.Start(); err != nil {
		return unread, fmt.Errorf("starting a process to read %s: %w", path, err)
	}
	ended := make(chan error, 1)
	go func() { ended <- child.Wait() }()
	select {
	case err = <-ended:
	case <-time.After(diskTimeout):
		_ = child.Process.Kill() // It may have ended just now.
		return unread, fmt.Errorf("%s does not answer within %v", path, diskTimeout)
	}
	var report diskReport
	if err = errors.Join(err, jsonform.Unmarshal(out.Bytes(), &report)); err != nil {
		return unread, fmt.Errorf("the process that was to read %s: %w", path, err)
	}
	if report.Error != "" {
		return report.Disk, errors.New(report.Error)
	}
	return report.Disk, nil
}

// lowerDisks reads the disks of all targets. It reads several at once, so that the disks of one hung controller do
// not each take their own diskTimeout.
func lowerDisks(targets []verb.Local) (disks []machine.LowerDisk, unreadable []machine.Finding) {
	const atOnce = 16
	var volumes, paths []string
	for _, t := range targets {
		for _, v := range t.Host.Volumes {
			if !v.Diskless() {
				volumes, paths = append(volumes, fmt.Sprintf("%s/%d", t.Res.Name, v.VNR)), append(paths, v.Disk)
			}
		}
	}
	disks = make([]machine.LowerDisk, len(paths))
	errs := make([]error, len(paths))
	var wg sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	for i, path := range paths {
		slots <- struct{}{}
		wg.Go(func() {
			disks[i], errs[i] = inspectDiskInChild(path)
			<-slots
		})
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			unreadable = append(unreadable, machine.Finding{Check: "disks", Fatal: true, Problem: fmt.Sprintf("The disk of %s cannot be read: %v.", volumes[i], err),
				Remedy: "Compare 'disk' in the configuration with what 'lsblk' lists, and look for errors with 'dmesg'."})
		}
	}
	return disks, unreadable
}
