package vm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// This file gets a udev for guests that is newer than the machine's may be. Debian 12's udev does
// not probe ublk devices; Debian 13's does.

// UdevEnv is the variable by which a guest finds the folder with the unpacked packages of that udev.
// It is not set if they could not be had.
const UdevEnv = "URBD_GUEST_UDEV"

// udevSuite is Debian 13.
const udevSuite = "trixie"

// udevPackages are udev and those of its libraries that are too old on Debian 12.
var udevPackages = []string{"udev", "libsystemd-shared", "libblkid1", "libc6", "libssl3t64"}

// findUdev returns the folder of the unpacked packages, and downloads them into the user's cache
// directory on first use. The versions that are the newest then stay.
var findUdev = sync.OnceValues(func() (string, error) {
	cache, err := cacheDir()
	if err != nil {
		return "", err
	}
	unlock, err := lockFile(filepath.Join(cache, "lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	dir := filepath.Join(cache, "udev-of-"+udevSuite)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	from, err := machineSources()
	if err != nil {
		return "", err
	}
	apt, err := newApt(cache, from.sibling(udevSuite))
	if err != nil {
		return "", err
	}
	defer apt.close()
	_, unread := apt.get("update") // what one archive lacks another may have
	tree := filepath.Join(apt.dir, "tree")
	for _, name := range udevPackages {
		if err := apt.unpackOne(name, tree); err != nil {
			return "", errors.Join(fmt.Errorf("%s of %s: %w", name, udevSuite, err), unread)
		}
	}
	return dir, os.Rename(tree, dir)
})

func (a *apt) unpackOne(name, tree string) error {
	p, err := a.show(name)
	if err != nil {
		return err
	}
	deb, err := a.download(p)
	if err != nil {
		return err
	}
	return unpackDeb(deb, tree)
}

// addUdev gives the guest that udev. Most guests don't need it, so only the test that does fails
// without it.
func (c *Config) addUdev() {
	dir, err := findUdev()
	if err != nil {
		c.Say("guest: WARNING: no current udev, its test will fail: %v", err)
		return
	}
	c.Shares = append(slices.Clone(c.Shares), dir) // the cache may lie below /tmp, which a guest has for itself
	c.Env = append(slices.Clone(c.Env), UdevEnv+"="+dir)
}
