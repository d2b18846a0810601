package native

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

const (
	cellDir  = "/var/lib/urbd-cell"   // of labs, in a cell
	buildEnv = "URBD_CELL_PROGRAMS"   // the folder with the programs under test
	whyEnv   = "URBD_CELL_IMPOSSIBLE" // why there can be no cell
)

// programs are what a node needs.
var programs = []string{"./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta"}

// Main runs the tests of a package in a cell, and ends the process.
func Main(m *testing.M) {
	fault.Main()
	if os.Getenv(buildEnv) != "" {
		if err := furnish(); err != nil {
			fmt.Fprintf(os.Stderr, "native: the cell cannot be made ready: %v\n", err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	if os.Geteuid() != 0 {
		os.Setenv(whyEnv, "clusters need root, for namespaces and loop devices")
		os.Exit(m.Run())
	}
	status, err := again()
	if err != nil {
		fmt.Fprintf(os.Stderr, "native: %v\n", err)
		status = 1
	}
	os.Exit(status)
}

// again builds the programs, and runs this one once more, in namespaces of its own.
func again() (status int, err error) {
	root, err := moduleRoot()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "urbd-native-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir) // the cell has done it, if there is one
	var packages []string
	for _, p := range programs {
		packages = append(packages, filepath.Join(root, p))
	}
	if err := gotool.Build(context.Background(), dir, packages...); err != nil {
		return 0, err
	}
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	c := exec.Command(self, os.Args[1:]...)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.Env = append(os.Environ(), buildEnv+"="+dir, lab.CellEnv+"="+cellDir)
	// The death signal comes when the thread ends that started the process: package lab
	// keeps the main goroutine on the main one.
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC}
	var ended *exec.ExitError
	if err := c.Run(); err != nil && !errors.As(err, &ended) {
		return 0, fmt.Errorf("start the tests in namespaces of their own (a container needs CAP_SYS_ADMIN for that): %w", err)
	}
	return c.ProcessState.ExitCode(), nil
}

// moduleRoot is the folder of go.mod, at or above the current one.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	for err == nil {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if filepath.Dir(dir) == dir {
			return "", errors.New("no go.mod in this folder or above: run the tests in the project")
		}
		dir = filepath.Dir(dir)
	}
	return "", err
}

// furnish gives the cell folders of its own, in memory, and takes the programs in.
func furnish() error {
	if err := mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	err := errors.Join(mount("proc", "/proc", "proc", 0, ""), furnishDev(), mount("cell", "/run", "tmpfs", 0, "mode=755"))
	if err != nil {
		return err
	}
	for _, dir := range []string{"/etc", "/var/lib"} { // nodes make files there
		over := filepath.Join("/run/over", dir)
		err := errors.Join(os.MkdirAll(over+"/upper", 0o755), os.MkdirAll(over+"/work", 0o755),
			mount("cell", dir, "overlay", 0, fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%[2]s/work", dir, over)))
		if err != nil {
			return err
		}
	}
	if err := errors.Join(os.MkdirAll(cellDir, 0o755), mount("cell", cellDir, "tmpfs", 0, "mode=755")); err != nil {
		return err
	}
	bin := filepath.Join(cellDir, "bin")
	built := os.Getenv(buildEnv)
	return errors.Join(os.CopyFS(bin, os.DirFS(built)), os.RemoveAll(built),
		os.Setenv(buildEnv, bin), os.Setenv("PATH", bin+":"+os.Getenv("PATH")))
}

// devices are what the cell's /dev has, beside loop devices, which labs put there.
var devices = []string{"null", "zero", "full", "random", "urandom", "tty", "loop-control", "fuse", "net/tun"}

// furnishDev makes a /dev without ublk: daemons then serve volumes by NBD on any machine.
func furnishDev() error {
	const aside = "/proc/self/fd/%d/%s" // where the machine's /dev still is
	old, err := unix.Open("/dev", unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(old)
	if err := errors.Join(mount("cell", "/dev", "tmpfs", 0, "mode=755"), os.MkdirAll("/dev/net", 0o755), os.Mkdir("/dev/shm", 0o1777)); err != nil {
		return err
	}
	for _, name := range devices {
		var st unix.Stat_t
		err := unix.Stat(fmt.Sprintf(aside, old, name), &st)
		if errors.Is(err, unix.ENOENT) {
			continue // who needs it says so
		}
		if err == nil {
			err = unix.Mknod("/dev/"+name, st.Mode, int(st.Rdev))
		}
		if err == nil {
			err = os.Chmod("/dev/"+name, os.FileMode(st.Mode&0o777))
		}
		if err != nil {
			return fmt.Errorf("/dev/%s: %w", name, err)
		}
	}
	for link, to := range map[string]string{"fd": "/proc/self/fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"} {
		if err := os.Symlink(to, "/dev/"+link); err != nil {
			return err
		}
	}
	// A socket can't be opened: to the daemon it is a driver that is not there, and it has
	// none loaded.
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Bind(fd, &unix.SockaddrUnix{Name: "/dev/ublk-control"})
}

func mount(source, target, kind string, flags uintptr, options string) error {
	if err := unix.Mount(source, target, kind, flags, options); err != nil {
		return fmt.Errorf("mount %s on %s: %w", kind, target, err)
	}
	return nil
}
