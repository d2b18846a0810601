package vm

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Package names one build of Debian's kernel.
type Package struct {
	Name    string // linux-image-6.12.N+deb12-amd64, the signed flavour with 9p
	Version string // Debian version
	SHA256  string // of the .deb, lower-case hex
}

// Pinned is the kernel that the tests are known to pass on.
var Pinned = Package{
	Name:    "linux-image-6.12.117+deb12-amd64",
	Version: "6.12.117-1~deb12u1",
	SHA256:  "803d36a7cda13355ae8152122470288b2636f19f1cb58162dd9d8b408af9b1b4",
}

// Kernel is an unpacked kernel package.
type Kernel struct {
	Image   string // vmlinuz
	Modules string // directory with modules.dep, what /lib/modules/Release is
	Release string // uname -r
}

// stamp is written last into an unpacked package. Its lines are the package and
// the SHA-256 of the image, so a half-written or changed cache is seen.
const stamp = "urbd-verified"

// FindKernel returns the pinned kernel, downloading it into the user's cache directory on
// first use. URBD_GUEST_KERNEL names another one: a directory with an unpacked kernel
// package (boot/vmlinuz-*, lib/modules/*), or a suite of Debian's archive, such as
// experimental or backports, that of the stable release. From a suite the kernel that is
// the newest one on first use stays.
func FindKernel(say func(format string, args ...any)) (Kernel, error) {
	suite := os.Getenv("URBD_GUEST_KERNEL")
	if st, err := os.Stat(suite); strings.Contains(suite, "/") || err == nil && st.IsDir() {
		return openKernel(suite)
	}
	cache, err := cacheDir()
	if err != nil {
		return Kernel{}, err
	}
	unlock, err := lockFile(filepath.Join(cache, "lock"))
	if err != nil {
		return Kernel{}, err
	}
	defer unlock()
	if suite != "" {
		return suiteKernel(cache, suite, say)
	}
	if k, err := cached(cache, Pinned); err == nil {
		return k, nil
	}
	from, err := machineSources()
	if err != nil {
		return Kernel{}, err
	}
	apt, err := newApt(cache, from.and(from.sibling(codename()+"-backports")))
	if err != nil {
		return Kernel{}, err
	}
	defer apt.close()
	say("guest kernel: fetching %s %s (about 100 MB, once)", Pinned.Name, Pinned.Version)
	p, err := apt.choose(Pinned)
	if err != nil {
		return Kernel{}, err
	}
	if p != Pinned {
		say("guest kernel: WARNING: the pinned version is gone from the archive, using %s %s", p.Name, p.Version)
		if k, err := cached(cache, p); err == nil {
			return k, nil
		}
	}
	if err := apt.unpack(p, packageDir(cache, p)); err != nil {
		return Kernel{}, err
	}
	return cached(cache, p)
}

// suiteKernel returns the kernel of a suite that was chosen before, or else its newest.
func suiteKernel(cache, suite string, say func(format string, args ...any)) (Kernel, error) {
	note := filepath.Join(cache, "kernel-of-"+suite)
	if text, err := os.ReadFile(note); err == nil {
		var p Package
		if n, _ := fmt.Sscan(string(text), &p.Name, &p.Version, &p.SHA256); n == 3 {
			if k, err := cached(cache, p); err == nil {
				return k, nil
			}
		}
	}
	name := suite
	if suite == "backports" {
		name = "stable-backports"
	}
	from, err := machineSources()
	if err != nil {
		return Kernel{}, err
	}
	apt, err := newApt(cache, from.sibling(name))
	if err != nil {
		return Kernel{}, err
	}
	defer apt.close()
	p, err := apt.latest()
	if err != nil {
		return Kernel{}, fmt.Errorf("guest kernel: %s has no kernel; URBD_GUEST_KERNEL is a folder or a suite: %w", name, err)
	}
	say("guest kernel: fetching %s %s from %s (about 120 MB, once; remove %s for a newer one)", p.Name, p.Version, name, note)
	if err := apt.unpack(p, packageDir(cache, p)); err != nil {
		return Kernel{}, err
	}
	if err := os.WriteFile(note, fmt.Appendln(nil, p.Name, p.Version, p.SHA256), 0o644); err != nil {
		return Kernel{}, err
	}
	return cached(cache, p)
}

// cacheDir returns ${XDG_CACHE_HOME:-~/.cache}/urbd, made if needed.
func cacheDir() (string, error) {
	base, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("guest kernel: no cache directory (set HOME or XDG_CACHE_HOME): %w", err)
	}
	dir := filepath.Join(base, "urbd")
	return dir, os.MkdirAll(dir, 0o755)
}

func packageDir(cache string, p Package) string {
	return filepath.Join(cache, p.Name+"_"+strings.ReplaceAll(p.Version, ":", "_"))
}

// cached returns the kernel of p if it was unpacked and verified before and its
// image is still the same.
func cached(cache string, p Package) (Kernel, error) {
	dir := packageDir(cache, p)
	got, err := os.ReadFile(filepath.Join(dir, stamp))
	if err != nil {
		return Kernel{}, err
	}
	k, err := openKernel(dir)
	if err != nil {
		return Kernel{}, err
	}
	want, err := stampOf(p, k.Image)
	if err != nil {
		return Kernel{}, err
	}
	if !bytes.Equal(got, want) {
		return Kernel{}, fmt.Errorf("guest kernel: %s was changed after it was unpacked", dir)
	}
	return k, nil
}

func stampOf(p Package, image string) ([]byte, error) {
	sum, err := sha256File(image)
	if err != nil {
		return nil, err
	}
	return fmt.Appendf(nil, "%s %s %s\nvmlinuz %s\n", p.Name, p.Version, p.SHA256, sum), nil
}

// openKernel finds image and modules in an unpacked package.
func openKernel(dir string) (Kernel, error) {
	image, release, err := findImage(dir)
	if err != nil {
		return Kernel{}, err
	}
	for _, lib := range []string{"lib/modules", "usr/lib/modules"} {
		mods := filepath.Join(dir, lib, release)
		if _, err := os.Stat(filepath.Join(mods, "modules.dep")); err == nil {
			return Kernel{Image: image, Modules: mods, Release: release}, nil
		}
	}
	return Kernel{}, fmt.Errorf("guest kernel: %s has no modules.dep for %s (run depmod -b)", dir, release)
}

// findImage returns the one kernel image of an unpacked package, which newer ones have
// beside its modules.
func findImage(dir string) (image, release string, err error) {
	beside, _ := filepath.Glob(filepath.Join(dir, "usr/lib/modules/*/vmlinuz"))
	images, _ := filepath.Glob(filepath.Join(dir, "boot/vmlinuz-*"))
	switch {
	case len(images) == 1:
		return images[0], strings.TrimPrefix(filepath.Base(images[0]), "vmlinuz-"), nil
	case len(images) == 0 && len(beside) == 1:
		return beside[0], filepath.Base(filepath.Dir(beside[0])), nil
	}
	return "", "", fmt.Errorf("guest kernel: %s has %d files boot/vmlinuz-* and %d usr/lib/modules/*/vmlinuz, want 1", dir, len(images), len(beside))
}

// lockFile holds path for this process, so that guests started together download once.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	for {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { f.Close() }, nil
}

func sha256File(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, bufio.NewReaderSize(f, 1<<20)); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// run executes a tool of the host and returns its output; the error carries what it said.
func run(dir, name string, args ...string) (string, error) {
	c := exec.Command(name, args...)
	c.Dir = dir
	var out, errs bytes.Buffer
	c.Stdout, c.Stderr = &out, &errs
	if err := c.Run(); err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}
