package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// CheckMachine returns the release of restic, or why this process could not store and read a backup, as a clause.
func CheckMachine() (version string, _ error) {
	if _, err := exec.LookPath("restic"); err != nil {
		return "", errors.New("the program restic is missing")
	}
	if _, err := findFusermount(); err != nil {
		return "", errors.New("the program fusermount is missing")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	text, err := (&Repository{}).output(ctx, "version")
	var major, minor int
	if _, unknown := fmt.Sscanf(string(text), "restic %d.%d", &major, &minor); err != nil || unknown != nil {
		return "", fmt.Errorf("restic does not tell its release (%w)", cmp.Or(err, unknown))
	}
	version = fmt.Sprintf("%d.%d", major, minor)
	if major == 0 && minor < 14 {
		return "", fmt.Errorf("restic %s is older than 0.14", version)
	}
	device, root, err := mountDetached()
	if err != nil {
		return "", fmt.Errorf("FUSE does not work (%w)", err)
	}
	return version, errors.Join(unix.Close(device), root.Close())
}
