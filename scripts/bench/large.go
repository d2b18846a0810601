package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// large is the medium whose volumes are larger than any activity log: loop devices of 257 GiB on sparse
// files in the guest's memory. Nothing fills them. It is measured only if -run begins with "large/".
const large = "large"

var largeWorkloads = []workload{
	fioLoad("randwrite-24g-QD1", "randwrite", "4k", 1, "--size=24g"),
	fioLoad("randwrite-24g-QD32", "randwrite", "4k", 32, "--size=24g"),
	fioLoad("randwrite-256g-QD1", "randwrite", "4k", 1, "--size=256g"),
	fioLoad("randwrite-256g-QD32", "randwrite", "4k", 32, "--size=256g"),
}

// setupLarge makes the two pairs on that medium.
func (m *play) setupLarge() (err error) {
	for i := range 4 {
		device, err := sparseLoop(m.ctx, fmt.Sprintf("/tmp/large%d", i))
		if err != nil {
			return err
		}
		m.loops = append(m.loops, device)
	}
	if m.wants("drbd") {
		if m.drbd, err = newKernelPair(m.ctx, pairConfig{disks: m.loops[:2], mask: m.o.mask}); err != nil {
			return err
		}
	}
	if m.wants("urbd") {
		m.urbd, err = newURBDPair(m.ctx, m.o, pairConfig{disks: m.loops[2:], mask: m.o.mask})
	}
	return err
}

// sparseLoop returns a loop device whose file, once at path, goes with it.
func sparseLoop(ctx context.Context, path string) (string, error) {
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 257<<30)); err != nil {
		return "", err
	}
	name, err := exec.CommandContext(ctx, "losetup", "--find", "--show", path).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("losetup %s: %w: %s", path, err, name)
	}
	return strings.TrimSpace(string(name)), os.Remove(path)
}
